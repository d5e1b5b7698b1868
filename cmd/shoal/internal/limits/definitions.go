package limits

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/plan"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Definitions is the plan.Kind of users, groups and rules, with their limits.
type Definitions struct {
	Users   *users.Service
	Queues  Queues
	CutOffs users.CutOffsFunc
	// Config returns the configuration whose limits this node gives to new connections.
	Config func() *config.Config
	// IsUpgraded reports whether all nodes know when-stopped.
	IsUpgraded func() bool
}

// Plan implements plan.Kind.
func (k Definitions) Plan(ctx context.Context, d *plan.Draft) error {
	return users.Definitions{Service: k.Users, PlanLimits: k.plan, CutOffs: k.CutOffs}.Plan(ctx, d)
}

// Export implements plan.Kind.
func (k Definitions) Export(ctx context.Context, into *types.Definitions, selects func(managedBy string) bool) error {
	if err := (users.Definitions{Service: k.Users}).Export(ctx, into, selects); err != nil {
		return err
	}
	k.Users.Logins.Cluster.Users().EachLimits(func(l *shoalpb.StoredLimits) bool { // that has waited for the latest changes
		if selects(l.ManagedBy) {
			into.Limits = append(into.Limits, types.LimitsDefinition{User: l.User, Group: l.Group, YAML: l.Definition})
		}
		return true
	})
	return nil
}

// planner makes the plan of the limits for one state of the users.
type planner struct {
	*plan.Draft
	all        *directory.Users
	isUpgraded func() bool

	edits []users.Edit
	// records has what the edits store, and changes their lines in the plan.
	records []*shoalpb.UserChange
	changes map[owner]*types.Change
}

func (k Definitions) plan(ctx context.Context, d *plan.Draft, all *directory.Users, planned []users.PlannedUser) ([]users.Edit, error) {
	p := &planner{Draft: d, all: all, isUpgraded: k.IsUpgraded, changes: map[owner]*types.Change{}}
	for i := range d.Definitions.Limits {
		p.define(&d.Definitions.Limits[i])
	}
	all.EachLimits(func(l *shoalpb.StoredLimits) bool {
		if o := (owner{l.User, l.Group}); !d.IsDefined(o.names()) {
			p.compare(o, "")
		}
		return true
	})
	p.noteUnused()
	err := p.countLosses(ctx, k, planned)
	switch {
	case err != nil && !d.Force:
		return nil, fmt.Errorf("compare the queues with their new limits, which --force would leave out: %w", err)
	case err != nil:
		d.Note("", "", fmt.Sprintf("not all queues could be compared with their new limits: %v", err))
	}
	return p.edits, nil
}

func (o owner) names() (kind, name string) {
	return (&types.LimitsDefinition{User: o.user, Group: o.group}).Names()
}

func (p *planner) define(d *types.LimitsDefinition) {
	kind, name := d.Names()
	if !p.Define(kind, name) {
		return
	}
	l, err := config.ParseUserLimits("limits", d.YAML)
	switch err = cmp.Or(users.CheckName("name", name), err); {
	case d.User != "" && d.Group != "":
		p.Mistake(kind, name, "group: cannot be combined with user")
	case err != nil:
		p.Mistake(kind, name, "%v", err)
	case l.Client.WhenStopped != "" && !p.isUpgraded():
		p.Mistake(kind, name, "when-stopped: some nodes run an older version of shoal, which cannot read it. Upgrade all nodes first")
	default:
		p.compare(owner{d.User, d.Group}, l.Text())
	}
}

// compare plans the change of some limits to a definition, which is empty if the definitions lack them.
func (p *planner) compare(o owner, definition string) {
	old, want := p.all.Limits(o.user, o.group), &shoalpb.StoredLimits{User: o.user, Group: o.group, Definition: definition, ManagedBy: p.Name()}
	kind, name := o.names()
	c := p.Compare(kind, name, thing(old), thing(want))
	if c == nil {
		return
	}
	record := &shoalpb.UserChange{Limits: want}
	p.records, p.changes[o] = append(p.records, record), c
	p.edits = append(p.edits, users.Edit{Change: c, Make: func(all *directory.Users) (*shoalpb.UserChange, error) {
		return record, plan.CheckUnchanged(c, thing(all.Limits(o.user, o.group)))
	}})
}

// thing returns nil for limits that do not exist.
func thing(l *shoalpb.StoredLimits) *plan.Thing {
	if l.GetDefinition() == "" {
		return nil
	}
	return &plan.Thing{Fields: plan.FieldsOf(decode(l.Definition)), ManagedBy: l.ManagedBy}
}

// noteUnused warns of new limits whose name may be misspelt.
func (p *planner) noteUnused() {
	for _, e := range p.edits {
		isMember := func(u types.UserDefinition) bool { return slices.Contains(u.Groups, e.Change.Name) }
		switch c := e.Change; {
		case c.Action != types.ActionCreate:
		case c.Kind == types.KindUserLimits && !p.IsDefined(types.KindUser, c.Name) && p.all.Find(c.Name) == "":
			p.Note(c.Kind, c.Name, "the cluster has no such user, so they hold only for a client that logs in with this name in another way")
		case c.Kind == types.KindGroupLimits && p.all.Group(c.Name).Members == 0 && !slices.ContainsFunc(p.Definitions.Users, isMember):
			p.Note(c.Kind, c.Name, "no user of the cluster is in this group yet")
		}
	}
}

// noteLate has one note for all such users, because a fleet may move.
func (p *planner) noteLate(names []string) {
	if len(names) == 0 {
		return
	}
	whose := "its sessions"
	if len(names) > 1 {
		whose = fmt.Sprintf("its sessions, and those of %d more of these users,", len(names)-1)
	}
	p.Note(types.KindUser, names[0], "its new groups have other limits for queues in the nodes' configuration; "+whose+
		" get them only at their next connect. Limits in these files would hold at once")
}

// countLosses marks the changes that make a queue full, so that new messages would push out its old ones.
func (p *planner) countLosses(ctx context.Context, k Definitions, planned []users.PlannedUser) error {
	records, ofUsers := slices.Clone(p.records), make(map[string]*types.Change, len(planned))
	for _, u := range planned {
		records, ofUsers[u.Change.Name] = append(records, &shoalpb.UserChange{Name: u.Change.Name, User: u.Want}), u.Change
	}
	queues := compareQueues(p.all, k.Config(), records)
	if queues == nil {
		return nil
	}
	p.noteLate(queues.late())
	return queues.eachExcess(ctx, k.Queues, func(e excess) {
		before, after := e.before, e.after
		user := cmp.Or(after.user, before.user, e.moved)
		c := p.changes[owner{user: user}]
		if before.group != after.group || e.moved != "" {
			c = cmp.Or(c, ofUsers[user])
		}
		switch c = cmp.Or(c, p.changes[owner{group: after.group}], p.changes[owner{group: before.group}]); {
		case c != nil:
		case len(p.edits) > 0: // new limits of another group hide those that it had
			c = p.edits[0].Change
		default: // it is about to get limits that are stored already
			return
		}
		c.DeletesMessages, c.Messages = true, c.Messages+e.messages
	})
}
