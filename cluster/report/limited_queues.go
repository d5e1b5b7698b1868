package report

import (
	"context"

	"github.com/shoalmq/shoal/cluster/link"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// LimitedQueue is a client's queue that has messages, and follows the limits of its user.
type LimitedQueue struct {
	Client string
	// Payer stands for its user: see SessionQuery.
	Payer           uint64
	Messages, Bytes uint64
	Limits          *shoalpb.QueueLimits
}

// LimitedQueues reads a page of them, in the same way as Sessions.
func (n *Inventory) LimitedQueues(parent context.Context, cursor string, limit int) (Page[LimitedQueue], error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return Page[LimitedQueue]{}, err
	}
	defer cancel()
	first, last := n.shardsOf("")
	return readPage(ctx, cursor, first, last, limit, func(ctx context.Context, group uint32, after string, limit int) (list []LimitedQueue, _ string, _ bool, _ error) {
		r, err := n.readSessions(ctx, &shoalpb.SessionsRequest{Group: group, After: after, Limit: uint32(limit), MinQueued: 1, UserLimits: true})
		if err != nil {
			return nil, "", false, err
		}
		for _, s := range r.Sessions {
			if s.UserLimits != nil {
				list = append(list, LimitedQueue{s.Client, s.Payer, s.Queued, s.QueuedBytes, s.UserLimits})
			}
		}
		return list, r.After, r.More, nil
	})
}
