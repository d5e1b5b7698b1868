package shard

import (
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file counts what is unread when a history or a reader goes. They may be in two shards, so the one that goes leaves a
// trace, and the leader of the reader's shard compares that with the other.

// These bound the traces of a shard. Beyond them, losses are not counted.
const (
	maxRemovedHistories = 2 * names.MaxPerShard
	maxAbandoned        = 1 << 16
)

// noteRemoved must be called before an operator removes h.
func (m *machine) noteRemoved(h *history) {
	if !m.rules.CountsUnread {
		return
	}
	m.file.Changed()
	list := m.histories.removed
	m.histories.removed = append(list[max(len(list)+1-maxRemovedHistories, 0):], &shoalpb.HistoryState{
		Id: h.state.Id, Gaps: h.state.Gaps, RemovedEnd: h.spool.End(), RemovedWallUs: h.state.LastWallUs,
	})
}

// SeekReader is SeekHistory for a subscription. If its history was removed, it has missed the rest. Then a range is over,
// and a reader without an end waits for the next history of that name.
func (m *machine) SeekReader(from *shoalpb.HistoryCursor) (step HistoryStep, ok bool) {
	if h := m.findHistory(from.Name); m.sessions.loading != nil || h != nil && (from.Id == 0 || from.Id == h.state.Id) {
		return m.SeekHistory(from)
	}
	c, end := proto.CloneOf(from), uint64(math.MaxUint64)
	if c.End != nil {
		end = *c.End
	}
	i := slices.IndexFunc(m.histories.removed, func(h *shoalpb.HistoryState) bool { return h.Id == c.Id })
	if i >= 0 && c.SinceUs <= m.histories.removed[i].RemovedWallUs {
		gone := m.histories.removed[i]
		c.Missed += names.Count(gone, c.Offset, min(end, gone.RemovedEnd))
	}
	if c.End != nil {
		c.End = new(c.Offset)
		return HistoryStep{Cursor: c}, true
	}
	if step, ok = m.SeekHistory(c); ok || i < 0 {
		return step, ok
	}
	c.Id, c.Offset = 0, 0
	return HistoryStep{Cursor: c}, true
}

// abandonReaders must be called before a session ends against the will of its client.
func (m *machine) abandonReaders(s *session) {
	if !m.rules.CountsUnread {
		return
	}
	for _, r := range s.readers() {
		if s.isRewind(r) || len(m.histories.abandoned) >= maxAbandoned {
			continue
		}
		r = proto.CloneOf(r)
		r.ReceiveRules, r.History.UntilUs = nil, m.now.WallUs+1
		m.file.Changed()
		m.histories.abandoned = append(m.histories.abandoned, &shoalpb.AbandonedReader{
			Client: s.client, Subscription: r, ByOperator: m.isDeleting, IsConnector: s.connector() != nil,
		})
	}
}

// Abandoned returns the oldest readers whose sessions have ended, and whose unread messages are not counted yet.
func (m *machine) Abandoned(limit int) (list []Reader) {
	for _, a := range m.histories.abandoned[:min(limit, len(m.histories.abandoned))] {
		list = append(list, Reader{Subscription: a.Subscription, IsConnector: a.IsConnector, Client: a.Client})
	}
	return list
}

// countAbandoned applies the page for an abandoned reader. A repeated one does nothing.
func (m *machine) countAbandoned(c *shoalpb.HistoryPage) {
	i := slices.IndexFunc(m.histories.abandoned, func(a *shoalpb.AbandonedReader) bool {
		return a.Client == c.Client && a.Subscription.Filter == c.Filter && proto.Equal(a.Subscription.History, c.From)
	})
	if i < 0 {
		return
	}
	m.file.Changed()
	m.isDeleting = m.histories.abandoned[i].ByOperator
	unread := c.Next.Missed - c.From.Missed
	m.counters.Enqueued += unread // the counters balance only if all that ends with a session has been in its queue
	m.lose(c.Client, backlog.Loss{Reason: loss.SessionEnded, Count: unread})
	m.isDeleting = false
	m.histories.abandoned = slices.Delete(m.histories.abandoned, i, i+1)
}
