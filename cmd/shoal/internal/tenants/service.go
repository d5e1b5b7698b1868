package tenants

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/tenants/usage"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Cluster is what a Service needs of a *cluster.Node.
type Cluster interface {
	ChangeUsers(context.Context, func(*directory.Users) ([]*shoalpb.UserChange, error)) error
	Sessions(context.Context, report.SessionQuery) (report.Page[report.Session], error)
	DeleteSession(ctx context.Context, client string) (found bool, err error)
	Registers(ctx context.Context, filter, cursor string, limit int) (report.Page[report.Register], error)
	ClearRetained(ctx context.Context, topics []string) error
	ClockLag() time.Duration
}

// Service shows and changes tenants. A change returns when it is in force on all nodes. An error that the request has caused is
// a *users.Refusal. Safe for concurrent use.
type Service struct {
	Cluster Cluster
	Users   *users.Service
	Usage   *usage.Meter
	Eraser  *report.Eraser
	// ForgetClients deletes the device records and the bans of the Client Identifiers that begin with a prefix.
	ForgetClients func(ctx context.Context, prefix string) error
}

func refusal(cause users.Cause, format string, args ...any) error {
	return &users.Refusal{Cause: cause, Reason: fmt.Sprintf(format, args...)}
}

// stored returns a tenant, nil if there is none. The result is read-only.
func stored(all *directory.Users, name string) *shoalpb.StoredTenant {
	if t := all.Tenant(name); t != nil {
		return t.Stored
	}
	return nil
}

// find is stored for the field name of a request.
func find(all *directory.Users, name string) (*shoalpb.StoredTenant, error) {
	if name == "" {
		return nil, refusal(users.Invalid, "name: is missing; want that of a tenant")
	}
	t := stored(all, name)
	if t == nil {
		return nil, refusal(users.NotFound, "there is no tenant %q", access.Logged(name))
	}
	return t, nil
}

func beingRemoved(name string) error {
	return refusal(users.Conflict, "tenant %q is being removed: shoal tenant remove completes that", name)
}

// store returns the change that stores t in place of old, which is nil for a new tenant. It sets the fields of t that no
// operator gives.
func (s *Service) store(all *directory.Users, old, t *shoalpb.StoredTenant) *shoalpb.UserChange {
	if t.CreatedUs, t.Epoch = old.GetCreatedUs(), old.GetEpoch(); old == nil {
		// Any node may have stamped a record of a history. By the clock that is furthest ahead, all are older than the tenant.
		t.CreatedUs = uint64(time.Now().Add(s.Cluster.ClockLag()).UnixMicro())
	}
	if t.Disabled && !old.GetDisabled() {
		t.Epoch = all.Revision() + 1
	}
	return &shoalpb.UserChange{Tenant: t}
}

// List returns a page of the tenants whose names begin with a prefix. A cursor is the first name of a page.
func (s *Service) List(ctx context.Context, prefix, cursor string, limit int) (report.Page[types.Tenant], error) {
	page := report.Page[types.Tenant]{Items: []types.Tenant{}}
	all, err := s.Users.Current(ctx)
	if err != nil {
		return page, err
	}
	var listed []*shoalpb.StoredTenant
	all.EachTenant(max(prefix, cursor), func(t *directory.Tenant) bool {
		switch {
		case !strings.HasPrefix(t.Stored.Name, prefix):
			return false
		case len(page.Items) == limit:
			page.Next = t.Stored.Name
			return false
		}
		page.Items, listed = append(page.Items, describe(t.Stored)), append(listed, t.Stored)
		return true
	})
	for i, u := range s.Usage.OfEach(listed...) {
		page.Items[i].Usage = &u
	}
	return page, nil
}

// Show returns one tenant.
func (s *Service) Show(ctx context.Context, name string) (types.Tenant, error) {
	all, err := s.Users.Current(ctx)
	if err != nil {
		return types.Tenant{}, err
	}
	t, err := find(all, name)
	if err != nil {
		return types.Tenant{}, err
	}
	shown := describe(t)
	shown.Usage, shown.Revision = new(s.Usage.Of(t)), revisionOf(t)
	return shown, nil
}

// Add adds a tenant.
func (s *Service) Add(ctx context.Context, n types.NewTenant) (types.Tenant, error) {
	t, err := fromDefinition(&types.TenantDefinition{Name: n.Name, Mountpoint: n.Mountpoint, Description: n.Description, Disabled: n.Disabled, Limits: n.Limits})
	if err != nil {
		return types.Tenant{}, refusal(users.Invalid, "%v", err)
	}
	all, err := s.Users.Current(ctx)
	if err == nil {
		err = checkFree(all, t)
	}
	if err == nil {
		err = s.checkUnused(ctx, t, n.Force)
	}
	if err == nil {
		err = s.Cluster.ChangeUsers(ctx, func(all *directory.Users) ([]*shoalpb.UserChange, error) {
			return []*shoalpb.UserChange{s.store(all, nil, t)}, checkFree(all, t)
		})
	}
	if err != nil {
		return types.Tenant{}, err
	}
	return describe(t), nil
}

// checkFree refuses a new tenant whose name or mountpoint is taken.
func checkFree(all *directory.Users, t *shoalpb.StoredTenant) error {
	switch old, other := stored(all, t.Name), all.Overlapping(t.Mountpoint); {
	case old.GetRemoving():
		return beingRemoved(t.Name)
	case old != nil:
		return refusal(users.Conflict, "tenant %q exists already", t.Name)
	case other != nil:
		return refusal(users.Conflict, "mountpoint: %q overlaps %q of tenant %q", t.Mountpoint, other.Stored.Mountpoint, other.Stored.Name)
	}
	return nil
}

// checkUnused refuses a new tenant that would get what others have left. Force hands retained messages over, but no session,
// whose subscriptions may lead out of the tenant.
func (s *Service) checkUnused(ctx context.Context, t *shoalpb.StoredTenant, force bool) error {
	switch c, err := s.count(ctx, namespaceOf(t)); {
	case err != nil:
		return err
	case c.Sessions+c.Connections > 0:
		return refusal(users.Conflict, "sessions with Client Identifiers of this tenant exist already: delete them with shoal session delete --prefix '%s'", clientPrefix(t.Name))
	case !c.IsEmpty() && !force:
		return refusal(users.Conflict, "mountpoint: the topics below %q have %v already. To hand them to the tenant, use --force", t.Mountpoint, c)
	}
	return nil
}

// Change changes a tenant.
func (s *Service) Change(ctx context.Context, c types.TenantChange) (types.Tenant, error) {
	var t *shoalpb.StoredTenant
	err := s.Cluster.ChangeUsers(ctx, func(all *directory.Users) ([]*shoalpb.UserChange, error) {
		old, err := find(all, c.Name)
		if err != nil {
			return nil, err
		}
		if old.Removing {
			return nil, beingRemoved(c.Name)
		}
		if err := types.CheckRevision(c.Revision, revisionOf(old), "tenant", c.Name); err != nil {
			return nil, refusal(users.Conflict, "%v", err)
		}
		if t = proto.CloneOf(old); c.Description != nil {
			t.Description = *c.Description
		}
		if c.Disabled != nil { // an operator who repeats the lock of an apply makes it their own
			t.Disabled, t.DisabledByApply = *c.Disabled, false
		}
		if err := cmp.Or(users.CheckText("description", t.Description), setLimits(t, &c.Limits)); err != nil {
			return nil, refusal(users.Invalid, "%v", err)
		}
		if proto.Equal(old, t) {
			return nil, nil
		}
		return []*shoalpb.UserChange{s.store(all, old, t)}, nil
	})
	if err != nil {
		return types.Tenant{}, err
	}
	return describe(t), nil
}
