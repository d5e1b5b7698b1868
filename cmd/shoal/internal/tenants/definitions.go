package tenants

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/plan"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Definitions is the plan.Kind of tenants. It must plan before that of users, which asks what becomes of their tenants.
type Definitions struct{ *Service }

// entryTenants keeps an entry of the log small.
const entryTenants = 250

// edit is a tenant that a plan creates or changes.
type edit struct {
	change *types.Change
	given  *shoalpb.StoredTenant
}

// thing returns nil for nil.
func thing(t *shoalpb.StoredTenant) *plan.Thing {
	if t == nil {
		return nil
	}
	out := &plan.Thing{ManagedBy: t.ManagedBy, Revision: fmt.Sprint(t.CreatedUs, t.DisabledByApply), Fields: []plan.Field{
		{Name: "mountpoint", Value: t.Mountpoint}, {Name: "description", Value: t.Description},
	}}
	if t.Disabled {
		out.Fields = append(out.Fields, plan.Field{Name: "disabled", Value: "true"})
	}
	limits := limitsOf(t)
	for _, k := range types.TenantLimitKeys {
		out.Fields = append(out.Fields, plan.Field{Name: k.Key, Value: k.Text(&limits)})
	}
	return out
}

func isDisabledByOperator(t *shoalpb.StoredTenant) bool { return t.GetDisabled() && !t.DisabledByApply }

// defined returns what a definition makes of a tenant, which may be nil. An operator's lock stays.
func defined(old, given *shoalpb.StoredTenant) *shoalpb.StoredTenant {
	t := proto.CloneOf(given)
	if t.DisabledByApply = t.Disabled; isDisabledByOperator(old) {
		t.Disabled, t.DisabledByApply = true, false
	}
	return t
}

// Plan implements plan.Kind.
func (k Definitions) Plan(ctx context.Context, d *plan.Draft) error {
	all, err := k.Users.Current(ctx)
	if err != nil {
		return err
	}
	var edits []edit
	for i := range d.Definitions.Tenants {
		e, err := k.define(ctx, d, all, &d.Definitions.Tenants[i])
		if err != nil {
			return err
		}
		if e.change != nil {
			edits = append(edits, e)
		}
	}
	checkNewTenants(d, all, edits)
	for part := range slices.Chunk(edits, entryTenants) {
		k.addStep(d, part)
	}
	all.EachTenant("", func(t *directory.Tenant) bool {
		if !d.IsDefined(types.KindTenant, t.Stored.Name) {
			err = k.prune(ctx, d, all, t.Stored)
		}
		return err == nil
	})
	return err
}

// define returns an edit without a change if the tenant stays as it is, or has a mistake.
func (k Definitions) define(ctx context.Context, d *plan.Draft, all *directory.Users, definition *types.TenantDefinition) (edit, error) {
	name := definition.Name
	if !d.Define(types.KindTenant, name) {
		return edit{}, nil
	}
	old := stored(all, name)
	given, err := fromDefinition(definition)
	switch {
	case err != nil:
	case old.GetRemoving():
		err = beingRemoved(name)
	case old != nil && old.Mountpoint != given.Mountpoint:
		err = fmt.Errorf("mountpoint: is %q, and cannot change", old.Mountpoint)
	case old == nil:
		if err = checkFree(all, given); err == nil {
			err = k.checkUnused(ctx, given, d.Force)
		}
		if _, isRefusal := errors.AsType[*users.Refusal](err); err != nil && !isRefusal {
			return edit{}, err
		}
	}
	if err != nil {
		d.Mistake(types.KindTenant, name, "%v", err)
		return edit{}, nil
	}
	given.ManagedBy = d.Name()
	want := defined(old, given)
	if want.Disabled != given.Disabled {
		d.Note(types.KindTenant, name, "stays disabled, because an operator has locked it. shoal tenant enable lifts that")
	}
	return edit{d.Compare(types.KindTenant, name, thing(old), thing(want)), given}, nil
}

// checkNewTenants refuses beforehand what would stop the apply half-way: new tenants that overlap each other, or are too many.
func checkNewTenants(d *plan.Draft, all *directory.Users, edits []edit) {
	var added []*shoalpb.StoredTenant
	for _, e := range edits {
		if e.change.Action == types.ActionCreate {
			added = append(added, e.given)
		}
	}
	if count := all.CountTenants() + len(added); count > directory.MaxTenants {
		d.Mistake("", "", "the cluster would have %d tenants; at most %d are possible", count, directory.MaxTenants)
	}
	slices.SortStableFunc(added, func(a, b *shoalpb.StoredTenant) int { return strings.Compare(a.Mountpoint, b.Mountpoint) })
	for i := 1; i < len(added); i++ {
		if t, other := added[i], added[i-1]; strings.HasPrefix(t.Mountpoint, other.Mountpoint) {
			d.Mistake(types.KindTenant, t.Name, "mountpoint: %q overlaps %q of tenant %q", t.Mountpoint, other.Mountpoint, other.Name)
		}
	}
}

func (k Definitions) addStep(d *plan.Draft, edits []edit) {
	shown := make([]*types.Change, len(edits))
	for i, e := range edits {
		shown[i] = e.change
	}
	d.Step(plan.StoreTenants, func(ctx context.Context) error {
		return k.Cluster.ChangeUsers(ctx, func(all *directory.Users) (changes []*shoalpb.UserChange, _ error) {
			for _, e := range edits {
				old := stored(all, e.given.Name)
				if old.GetRemoving() {
					return nil, beingRemoved(old.Name)
				}
				if err := plan.CheckUnchanged(e.change, thing(old)); err != nil {
					return nil, err
				}
				changes = append(changes, k.store(all, old, defined(old, e.given)))
			}
			return changes, nil
		})
	}, shown...)
}

// prune plans the removal of a tenant that the definitions lack, if the apply manages it.
func (k Definitions) prune(ctx context.Context, d *plan.Draft, all *directory.Users, t *shoalpb.StoredTenant) error {
	c := d.Compare(types.KindTenant, t.Name, thing(t), nil)
	if c == nil {
		return nil
	}
	contents, err := k.contents(ctx, all, t)
	if err != nil {
		return err
	}
	if !contents.IsEmpty() {
		c.DeletesMessages, c.Messages = true, contents.QueuedMessages+contents.RetainedMessages+contents.HistoryMessages
		d.Note(c.Kind, c.Name, fmt.Sprintf("its removal deletes %v", contents))
	}
	const liftsLock = "an operator has disabled it, and after its removal an apply could add it again without that lock"
	switch {
	case !isDisabledByOperator(t) || t.Removing:
	case d.Force || c.DeletesMessages: // which needs --force too
		d.Note(c.Kind, c.Name, liftsLock)
	default:
		d.Mistake(c.Kind, c.Name, liftsLock+": keep it in the definitions, or allow that with --force")
	}
	d.Step(plan.DeleteTenants, func(ctx context.Context) error {
		err := k.markRemoving(ctx, t, func(now *shoalpb.StoredTenant) error { return plan.CheckUnchanged(c, thing(now)) })
		for r := (types.TenantRemoved{}); err == nil && !r.Done; {
			r, err = k.deleteSome(ctx, t, r.Next)
		}
		return err
	}, c)
	return nil
}

// Export implements plan.Kind.
func (k Definitions) Export(ctx context.Context, into *types.Definitions, selects func(managedBy string) bool) error {
	all, err := k.Users.Current(ctx)
	if err != nil {
		return err
	}
	all.EachTenant("", func(tenant *directory.Tenant) bool {
		if t := tenant.Stored; !t.Removing && selects(t.ManagedBy) {
			into.Tenants = append(into.Tenants, types.TenantDefinition{Name: t.Name, Mountpoint: t.Mountpoint, Description: t.Description, Disabled: t.Disabled, Limits: limitsOf(t)})
		}
		return true
	})
	return nil
}
