package report

import (
	"context"

	"github.com/shoalmq/shoal/cluster/link"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Subscriber is a durable session with subscriptions.
type Subscriber struct {
	Client string
	// Payer stands for its user: see SessionQuery. It is 0 if the shard's leader is too old to tell.
	Payer   uint64
	Queued  uint64
	Filters []string
}

// Subscribers reads a page of the durable sessions that have subscriptions, in the same way as Sessions. Unless payer
// is 0, it selects those of one user.
func (n *Inventory) Subscribers(parent context.Context, payer uint64, cursor string, limit int) (Page[Subscriber], error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return Page[Subscriber]{}, err
	}
	defer cancel()
	first, last := n.shardsOf("")
	return readPage(ctx, cursor, first, last, limit, func(ctx context.Context, group uint32, after string, limit int) (list []Subscriber, _ string, _ bool, _ error) {
		r, err := n.readSessions(ctx, &shoalpb.SessionsRequest{Group: group, After: after, Limit: uint32(limit), Payer: payer, Subscriptions: true})
		if err != nil {
			return nil, "", false, err
		}
		for _, s := range r.Sessions {
			if !s.Durable {
				continue
			}
			one := Subscriber{Client: s.Client, Payer: s.Payer, Queued: s.Queued + s.Unread.GetMessages()}
			for _, sub := range s.List {
				one.Filters = append(one.Filters, sub.Filter)
			}
			list = append(list, one)
		}
		return list, r.After, r.More, nil
	})
}
