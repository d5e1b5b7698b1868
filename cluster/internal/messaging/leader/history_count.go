package leader

import (
	"context"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file counts what a reader leaves unread when it ends.

// CountUnread returns how many messages wait for a client's subscription to a history now. Beyond the first page, it counts those of any topic.
func (l *Leads) CountUnread(ctx context.Context, client string, sub *shoalpb.Subscription, isConnector bool) (uint64, error) {
	r := shard.Reader{Client: client, Subscription: sub, IsConnector: isConnector, Messages: historyPageMessages, Bytes: historyPageBytes}
	page, err := l.AskHistory(ctx, pageRequest(r.Client, r))
	if err != nil || page.Next == nil {
		return 0, err
	}
	rest := page.Next
	count := rest.Missed - r.Subscription.History.Missed + uint64(len(page.Messages))
	if page.AtEnd {
		return count, nil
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
		ctx, cancel := context.WithTimeout(parent, unreadTimeout)
		count, err := h.countLeft(ctx, r)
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

// countLeft returns how many messages waited for an abandoned reader when its session ended. Its cursor has the time of that.
func (h *historyReaders) countLeft(ctx context.Context, r shard.Reader) (uint64, error) {
	r.Subscription = proto.CloneOf(r.Subscription)
	c, wall := r.Subscription.History, h.shard.replica.Clock().Wall
	if c.End == nil {
		c.End = new(uint64(math.MaxUint64)) // a later history of that name was never its own
	}
	asked := uint64(wall().UnixMicro())
	reply, err := h.leads.AskHistory(ctx, &shoalpb.HistoryRequest{Name: c.Name})
	if err != nil {
		return 0, err
	}
	if len(reply.Histories) > 0 && (c.Id == 0 || c.Id == reply.Histories[0].State.Id) {
		info, ended := reply.Histories[0], c.UntilUs
		if info.NowUs < asked || info.NowUs > uint64(wall().UnixMicro()) { // the history's leader has another time
			ended += info.NowUs - asked
		}
		end, err := h.leads.offsetAt(ctx, info, c.Offset, ended)
		if err != nil {
			return 0, err
		}
		c.End, c.UntilUs = new(min(*c.End, end)), 0
	}
	return h.leads.CountUnread(ctx, r.Client, r.Subscription, r.IsConnector)
}

// offsetAt returns the end that a history had at a recent time, but at least from. Older records may have later times too, if
// the clock has been set back.
func (l *Leads) offsetAt(ctx context.Context, h *shoalpb.HistoryInfo, from, us uint64) (uint64, error) {
	if newest := h.State.LastWallUs; newest < us || newest > h.NowUs {
		return h.End, nil
	}
	for {
		later, err := l.firstBetween(ctx, h, from, us, h.NowUs+1)
		if err != nil {
			return 0, err
		}
		if from, err = l.firstBetween(ctx, h, later, 0, us); err != nil || from == h.End {
			return later, err
		}
	}
}

// firstBetween returns the first offset, beginning at from, whose record has since <= time < until. It is h.End if there is none.
func (l *Leads) firstBetween(ctx context.Context, h *shoalpb.HistoryInfo, from, since, until uint64) (uint64, error) {
	c := &shoalpb.HistoryCursor{Name: h.State.Definition.Name, Id: h.State.Id, Offset: from, SinceUs: since, UntilUs: until, End: new(h.End)}
	for {
		page, err := l.AskHistory(ctx, &shoalpb.HistoryRequest{Name: c.Name, Cursor: c, Limit: 1, Bytes: 1})
		switch {
		case err != nil || page.Next.GetId() != c.Id:
			return h.End, err
		case len(page.Messages) > 0:
			return page.Messages[0].History.Offset, nil
		case page.AtEnd:
			return h.End, nil
		}
		c = page.Next
	}
}
