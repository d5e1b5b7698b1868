package questions

import (
	"cmp"
	"context"
	"slices"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cmd/shoal/admin"
)

// maxEnded is how many ended connections a node names.
const maxEnded = 500

// endedQuery selects the connections of one client, or of all if Client is empty.
type endedQuery struct{ Client string }

var askEnded = newQuestion("ended-connections", (*Node).localEnded)

// isEnd reports whether an event says that a connection has ended or was refused.
func isEnd(k event.Kind) bool {
	return k == event.Refuse || k == event.Disconnect || k == event.Takeover
}

// localEnded returns the latest connections of this node that ended or were refused.
func (n *Node) localEnded(q endedQuery) []admin.Ended {
	list := []admin.Ended{}
	for _, e := range n.Broker.Recent(event.Filter{Client: q.Client}) {
		if !isEnd(e.Kind) {
			continue
		}
		x := admin.Ended{Time: e.Time, Node: e.Node, Client: e.Client, User: e.User, Times: max(e.Count, 1), Why: cmp.Or(e.Reason, string(e.Kind))}
		if e.Address.IsValid() {
			x.Address = e.Address.String()
		}
		list = append(list, x)
	}
	return list[max(0, len(list)-maxEnded):]
}

// Ended implements admin.Diagnostics.
func (n *Node) Ended(ctx context.Context, client string) ([]admin.Ended, error) {
	list, err := concat(askEnded.all(ctx, n, endedQuery{client}))
	slices.SortStableFunc(list, func(a, b admin.Ended) int { return a.Time.Compare(b.Time) })
	return list, err
}
