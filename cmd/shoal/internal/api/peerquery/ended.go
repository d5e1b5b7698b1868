package peerquery

import (
	"cmp"
	"context"
	"slices"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
)

// maxEnded is how many ended connections a node names, beside its failed handshakes.
const maxEnded = 500

// endedQuery selects the connections of one client, or of all if Client is empty.
type endedQuery struct{ Client string }

var askEnded = newQuestion("ended-connections", (*Node).localEnded)

// isEnd reports whether an event says that a connection has ended or was refused.
func isEnd(k event.Kind) bool {
	return k == event.Refuse || k == event.Disconnect || k == event.Takeover
}

// localEnded returns the latest connections of this node that ended or were refused.
func (n *Node) localEnded(q endedQuery) []api.Ended {
	list := []api.Ended{}
	events := slices.DeleteFunc(n.Broker.Recent(event.Filter{Client: q.Client}), func(e event.Event) bool { return !isEnd(e.Kind) })
	events = events[max(0, len(events)-maxEnded):]
	if q.Client == "" {
		events = append(events, n.Broker.Events().Handshakes()...)
	}
	for _, e := range events {
		x := api.Ended{Time: e.Time, Node: e.Node, Client: e.Client, User: e.User, Times: max(e.Count, 1), Why: cmp.Or(e.Reason, string(e.Kind))}
		if e.Address.IsValid() {
			x.Address = e.Address.String()
		}
		list = append(list, x)
	}
	return list
}

// Ended implements admin.Diagnostics.
func (n *Node) Ended(ctx context.Context, client string) ([]api.Ended, error) {
	list, err := concat(askEnded.all(ctx, n, endedQuery{client}))
	slices.SortStableFunc(list, func(a, b api.Ended) int { return a.Time.Compare(b.Time) })
	return list, err
}
