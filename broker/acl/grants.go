package acl

import (
	"slices"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

// grantClauses returns grants as clauses for PUBLISH and for deliveries. A delivery does not know its
// subscription, so conditions on that are left to subscribeGranted.
func grantClauses(who *access.Identity) *clauses {
	if who.Grants == nil {
		return nil
	}
	return clausesOf(who, func(g *access.Grant) bool { return !g.Deny || !isConditional(*g) })
}

// clausesOf returns grants as clauses. Only those for which receives is true apply to receiving. What they
// leave open is denied, unless the client's service decides about it.
func clausesOf(who *access.Identity, receives func(*access.Grant) bool) *clauses {
	out := &clauses{common: &list{}, allow: who.Topics != nil}
	for i := range who.Grants {
		g := &who.Grants[i]
		r := &rule{where: "the rights in the client's token or HTTP response", deny: g.Deny, publish: g.Publish && !g.Exact, receive: g.Subscribe && receives(g), retain: g.Retain}
		for qos := range packet.QoS(3) {
			if g.QoS != 0 && hasQoS(g, qos) {
				r.qos = append(r.qos, qos)
			}
		}
		out.common.add(newClause(r, g.Filter, int32(i)))
	}
	out.common.makeIndex()
	return out
}

// isConditional reports whether a grant applies only to some subscriptions to its topics.
func isConditional(g access.Grant) bool { return g.Subscribe && (g.Exact || g.QoS != 0) }

func hasQoS(g *access.Grant, qos packet.QoS) bool { return g.QoS == 0 || g.QoS&(1<<qos) != 0 }

// subscribeGranted decides about a subscription by the grants that apply to it. If a grant with
// conditions lets through deliveries that this subscription may not get, all its topics must be allowed.
func subscribeGranted(who *access.Identity, filter string, qos packet.QoS, shared bool) (bool, *rule) {
	applies := func(g *access.Grant) bool { return hasQoS(g, qos) && (!g.Exact || g.Filter == filter) }
	whole := shared || slices.ContainsFunc(who.Grants, func(g access.Grant) bool {
		return isConditional(g) && applies(&g) == g.Deny && topic.Intersects(g.Filter, filter)
	})
	return clausesOf(who, applies).subscribe(filter, whole)
}
