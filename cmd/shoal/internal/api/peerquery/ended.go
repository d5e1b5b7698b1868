package peerquery

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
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

var (
	askEnded = newQuestion("ended-connections", (*Node).localEnded)
	_        = newReport("/api/v1/ended", (*Node).ended, "client")
)

// ended returns what the nodes remember, and the connections that have ended with their node, the oldest first.
func (n *Node) ended(ctx context.Context, p Params) (page report.Page[types.Ended], err error) {
	var lost []event.Event
	var wg sync.WaitGroup
	wg.Go(func() { lost = explain.SinceTenant(p.Namespace, n.lostConnections(ctx, p.Client)) })
	page.Items, err = concat(askEnded.all(ctx, n, endedQuery{p.Client, p.Namespace}))
	wg.Wait()
	for i := range lost {
		page.Items = slices.DeleteFunc(page.Items, func(x types.Ended) bool { return isSameEnd(&lost[i], x.Client, x.Node, x.Why) })
	}
	page.Items = append(page.Items, endedOf(lost)...)
	slices.SortStableFunc(page.Items, func(a, b types.Ended) int { return a.Time.Compare(b.Time) })
	return page, err
}

// isEnd reports whether an event says that a connection has ended or was refused.
func isEnd(k event.Kind) bool {
	return k == event.Refuse || k == event.Disconnect || k == event.Takeover
}

// localEnded returns the latest connections of this node that ended or were refused.
func (n *Node) localEnded(q endedQuery) []types.Ended {
	events := slices.DeleteFunc(n.recent(event.Filter{Client: q.Client}), func(e event.Event) bool { return !isEnd(e.Kind) })
	events = explain.SinceTenant(q.Namespace, events)
	events = events[max(0, len(events)-maxEnded):]
	if q.Client == "" {
		events = append(events, n.Broker.Events().Handshakes()...)
	}
	return endedOf(events)
}

func endedOf(events []event.Event) []types.Ended {
	list := []types.Ended{}
	for _, e := range events {
		x := types.Ended{Time: e.Time, Node: e.Node, Client: e.Client, User: e.User, Times: max(e.Count, 1), Why: cmp.Or(e.Reason, string(e.Kind))}
		if e.Address.IsValid() {
			x.Address = e.Address.String()
		}
		list = append(list, x)
	}
	return list
}
