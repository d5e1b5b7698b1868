package peerquery

import (
	"cmp"
	"slices"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// maxEnded is how many ended connections a node names, beside its failed handshakes.
const maxEnded = 500

// endedQuery selects the connections of one client, or of all if Client is empty.
type endedQuery struct {
	Client string
	// Namespace, unless it is nil, leaves out what is older than this tenant.
	Namespace *topic.Namespace `json:",omitempty"`
}

var _ = newList(list[endedQuery, types.Ended]{
	path: "/api/v1/ended", params: []string{"client"}, question: "ended-connections",
	query: func(p Params) endedQuery { return endedQuery{p.Client, p.Namespace} },
	local: (*Node).localEnded,
	finish: func(_ *Node, all []types.Ended, _ byNode[[]types.Ended]) []types.Ended {
		slices.SortStableFunc(all, func(a, b types.Ended) int { return a.Time.Compare(b.Time) })
		return all
	},
})

// isEnd reports whether an event says that a connection has ended or was refused.
func isEnd(k event.Kind) bool {
	return k == event.Refuse || k == event.Disconnect || k == event.Takeover
}

// localEnded returns the latest connections of this node that ended or were refused.
func (n *Node) localEnded(q endedQuery) []types.Ended {
	list := []types.Ended{}
	events := slices.DeleteFunc(n.Broker.Recent(event.Filter{Client: q.Client}), func(e event.Event) bool { return !isEnd(e.Kind) })
	events = explain.SinceTenant(q.Namespace, events)
	events = events[max(0, len(events)-maxEnded):]
	if q.Client == "" {
		events = append(events, n.Broker.Events().Handshakes()...)
	}
	for _, e := range events {
		x := types.Ended{Time: e.Time, Node: e.Node, Client: e.Client, User: e.User, Times: max(e.Count, 1), Why: cmp.Or(e.Reason, string(e.Kind))}
		if e.Address.IsValid() {
			x.Address = e.Address.String()
		}
		list = append(list, x)
	}
	return list
}
