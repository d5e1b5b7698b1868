package share

import (
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A member is barred if its access rules deny all topics of its Shared Subscription. It gets only messages that no other
// member can take, and its backlog goes to the others. That is in no row: it follows from the rules of its queue.

// FollowRules must be called for each group of a member whose receive rules may have changed.
func (t *Table[H]) FollowRules(name, client string, rules []*shoalpb.ReceiveRule) {
	_, filter, _, _ := topic.ParseShare(name) // it was valid at SUBSCRIBE
	g, x := t.find(name, client)
	if deniesAll(rules, filter) == x.isBarred {
		return
	}
	more := -1
	if x.isBarred = !x.isBarred; x.isBarred {
		more = 1
	}
	g.barred, t.barred, t.rebarred = g.barred+more, t.barred+more, append(t.rebarred, g)
}

// deniesAll reports whether receive rules surely deny each topic of a filter.
func deniesAll(rules []*shoalpb.ReceiveRule, filter string) bool {
	for _, r := range rules {
		switch {
		case r.Filter == "":
			return !r.Allow
		case r.Allow && topic.Intersects(r.Filter, filter):
			return false
		case !r.Allow && topic.Covers(r.Filter, filter):
			return true
		}
	}
	return false
}

// IsBarred reports whether a client is a barred member of a group.
func (t *Table[H]) IsBarred(name, client string) bool {
	if t.barred == 0 {
		return false
	}
	_, x := t.find(name, client)
	return x != nil && x.isBarred
}

// Yields reports whether it is, and others in this shard get its messages.
func (t *Table[H]) Yields(name, client string) bool {
	return t.IsBarred(name, client) && t.groups[name].entitled != nil
}

// findEntitled lists the members that are not barred. It leaves entitled nil unless both kinds are there, and one of these can
// take a message.
func (g *group[H]) findEntitled() {
	if g.entitled = nil; g.barred == 0 {
		return
	}
	e := &members[H]{}
	for _, x := range g.members.all {
		if !x.isBarred {
			e.add(x)
		}
	}
	if len(e.connected)+len(e.storing) > 0 {
		g.entitled = e
	}
}

// preferred returns the members that get new messages.
func (g *group[H]) preferred() *members[H] {
	if g.entitled != nil {
		return g.entitled
	}
	return &g.members
}
