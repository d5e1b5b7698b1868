package leader

import (
	"context"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file counts what a reader leaves unread when it ends.

// CountUnread returns how many messages wait for a reader now. Beyond the first page, it counts those of any topic.
func (l *Leads) CountUnread(ctx context.Context, r shard.Reader) (uint64, error) {
	r.Messages, r.Bytes = historyPageMessages, historyPageBytes
	page, err := l.AskHistory(ctx, pageRequest(r.Client, r))
	if err != nil || page.Next == nil {
		return 0, err
	}
	rest := page.Next
	count := rest.Missed - r.Subscription.History.Missed + uint64(len(page.Messages))
	if page.AtEnd {
		return count, nil
	}
	if rest.UntilUs != 0 { // the manifest knows only the times of whole parts
		later := &shoalpb.HistoryCursor{Name: rest.Name, Id: rest.Id, Offset: rest.Offset, SinceUs: rest.UntilUs, End: rest.End}
		if page, err = l.AskHistory(ctx, &shoalpb.HistoryRequest{Name: rest.Name, Cursor: later, Limit: 1, Bytes: 1}); err != nil {
			return 0, err
		}
		if len(page.Messages) > 0 {
			rest.End = new(page.Messages[0].History.Offset)
		}
	}
	reply, err := l.AskHistory(ctx, &shoalpb.HistoryRequest{Name: rest.Name, UnreadOf: []*shoalpb.HistoryCursor{rest}})
	for _, u := range reply.GetUnread() {
		count += u.Messages
	}
	return count, err
}

// countAbandoned commits the losses of readers whose sessions have ended. The next call repeats what fails.
func (h *historyReaders) countAbandoned(parent context.Context) {
	var list []shard.Reader
	h.shard.replica.Read(func(m *Machine) { list = m.Abandoned(maxAdvances) })
	var pages []*shoalpb.HistoryPage
	for i, began := 0, time.Now(); i < len(list) && time.Since(began) < advanceTime; i++ {
		r, from := list[i], list[i].Subscription.History
		if r.Subscription = proto.CloneOf(r.Subscription); from.End == nil {
			r.Subscription.History.End = new(uint64(math.MaxUint64)) // a later history of that name was never its own
		}
		ctx, cancel := context.WithTimeout(parent, unreadTimeout)
		count, err := h.leads.CountUnread(ctx, r)
		if cancel(); err == nil {
			next := proto.CloneOf(from)
			next.Missed += count
			pages = append(pages, &shoalpb.HistoryPage{Client: r.Client, Filter: r.Subscription.Filter, From: from, Next: next, Abandoned: true})
		}
	}
	ctx, cancel := context.WithTimeout(parent, unreadTimeout)
	defer cancel()
	_ = task.Parallel(len(pages), func(i int) error { return h.shard.commit(ctx, &shoalpb.Proposal{HistoryPage: pages[i]}) })
}
