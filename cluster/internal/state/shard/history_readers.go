package shard

import (
	"google.golang.org/protobuf/proto"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file charges the readers of histories to their sessions, and queues their pages. Package history has their positions.

// readerIndex has the sessions that read a history.
type readerIndex struct {
	sessions map[*session]struct{}
	// count is the number of their readers.
	count int
}

// readers returns the readers of s. Change them with changeReaders.
func (s *session) readers() history.Readers {
	if s.extra == nil {
		return history.Readers{}
	}
	return s.extra.readers
}

// readersFit reports whether s has room for the readers among added. limit is that for its subscriptions of both sorts. A
// session may be above it from before readers counted, and may then repeat what it has.
func (m *machine) readersFit(s *session, added []*shoalpb.Subscription, limit int) bool {
	readers, more := s.readers().Len(), 0
	for _, sub := range added {
		if s.readers().Find(sub.Filter) == nil {
			readers, more = readers+boolToInt(history.IsReader(sub)), more+boolToInt(!s.subs.Has(sub.Filter))
		}
	}
	return readers <= names.MaxSubscriptions && (!m.rules.ReadersLimited || more == 0 || len(s.subs)+s.readers().Len()+more <= limit)
}

// readerBytes returns what readers cost their user.
func (m *machine) readerBytes(list ...*shoalpb.Subscription) int {
	return history.ReaderBytes(list...) * boolToInt(m.rules.ReadersLimited)
}

// newReaderBytes is readerBytes for the readers among added that s does not have yet.
func (m *machine) newReaderBytes(s *session, added []*shoalpb.Subscription) (size int) {
	for _, sub := range added {
		if history.IsReader(sub) && s.readers().Find(sub.Filter) == nil {
			size += m.readerBytes(sub)
		}
	}
	return size
}

// countReaders counts the readers of s (sign is 1), or takes that back (-1).
func (m *machine) countReaders(s *session, sign int) {
	m.readers.count += sign * s.readers().Len()
	m.quotas.Hold(m.payerOf(s), sign*m.readerBytes(s.readers().All()...))
}

// changeReaders calls change, and updates the index and the charges. The caller has touched s.
func (m *machine) changeReaders(s *session, change func(*history.Readers)) {
	m.countReaders(s, -1)
	change(&s.ensureExtra().readers)
	if m.countReaders(s, 1); s.readers().Len() > 0 {
		m.readers.sessions[s] = struct{}{}
	} else {
		delete(m.readers.sessions, s)
	}
}

// setReader adds a reader, or changes the options of one.
func (m *machine) setReader(s *session, want *shoalpb.Subscription) (existed bool) {
	m.touch(s)
	if existed = s.subs.Has(want.Filter); existed { // from before the history existed
		m.applyUnsubscribe(s, &shoalpb.Unsubscribe{Filters: []string{want.Filter}})
	}
	m.changeReaders(s, func(rs *history.Readers) { existed = rs.Set(want) || existed })
	return existed
}

// removeReader reports whether s had a reader with a filter.
func (m *machine) removeReader(s *session, filter string) bool {
	if s.readers().Find(filter) == nil {
		return false
	}
	m.touch(s)
	m.changeReaders(s, func(rs *history.Readers) { rs.Remove(filter) })
	return true
}

// removeReaders removes all readers of s, which the caller has touched.
func (m *machine) removeReaders(s *session) {
	if s.readers().Len() > 0 {
		m.changeReaders(s, (*history.Readers).Clear)
	}
}

// abandonReaders must be called before a session ends against the will of its client.
func (m *machine) abandonReaders(s *session) {
	for _, r := range s.readers().All() {
		if !s.connector().IsRewind(r) {
			m.histories.Abandon(&shoalpb.AbandonedReader{Client: s.client, Subscription: r, ByOperator: m.isDeleting, IsConnector: s.connector() != nil})
		}
	}
}

// countAbandoned applies the page for an abandoned reader.
func (m *machine) countAbandoned(c *shoalpb.HistoryPage) {
	a := m.histories.TakeAbandoned(c)
	if a == nil {
		return
	}
	unread := c.Next.Missed - c.From.Missed
	m.counters.Enqueued += unread // the counters balance only if all that ends with a session has been in its queue
	m.isDeleting = a.ByOperator
	m.lose(c.Client, backlog.Loss{Reason: loss.SessionEnded, Count: unread})
	m.isDeleting = false
}

// restoreSubscription adds a subscription of either sort that comes from a backup or another shard.
func (m *machine) restoreSubscription(s *session, sub *shoalpb.Subscription) {
	if history.IsReader(sub) {
		m.setReader(s, sub)
	} else {
		m.setSubscription(s, sub)
	}
}

// applyHistoryPage queues as much of a page as there is room for. A repeated or late page does nothing.
func (m *machine) applyHistoryPage(c *shoalpb.HistoryPage) {
	s := m.sessions.byClient[c.Client]
	if c.Abandoned {
		m.countAbandoned(c)
	}
	if s == nil || c.Abandoned {
		return
	}
	if c.Filter == historyReplayFilter {
		m.applyHistoryReplayPage(s, c)
		return
	}
	if !s.readers().IsAt(c.Filter, c.From) {
		return
	}
	m.touch(s)
	r := s.readers().Find(c.Filter)
	var from *queue.Origin
	if r.Identifier != 0 {
		from = &queue.Origin{IDs: []uint32{r.Identifier}}
	}
	next, done := m.takePage(s, c, func(message *shoalpb.Message) (entries, bytes int) {
		if s.connector().TakeOverlap(message) {
			return 1, 0
		}
		m.forceEntry(s, backlog.Entry{Message: message, From: from, Flag: queue.Flag(r.Qos), HeadOnly: true})
		return 1, body.ContentBytes(message)
	})
	m.lose(s.client, backlog.Loss{Reason: loss.Overtaken, Count: c.Next.Missed - c.From.Missed})
	if s.extra.readers.Move(c.Filter, next); done {
		m.removeReader(s, c.Filter)
	}
	s.connector().NotePage(s.readers())
}

// takePage offers the messages of a page to take, which returns how much room each has used, until s has no more. It returns the
// cursor behind them, and whether that has reached its end.
func (m *machine) takePage(s *session, c *shoalpb.HistoryPage, take func(*shoalpb.Message) (entries, bytes int)) (next *shoalpb.HistoryCursor, done bool) {
	entriesLeft, bytesLeft, _ := m.queues.ReaderRoom(m.handle(s))
	for _, message := range c.Messages {
		if entriesLeft <= 0 || bytesLeft <= 0 {
			next = proto.CloneOf(c.Next)
			next.Offset = message.History.Offset
			return next, false
		}
		entries, bytes := take(message)
		entriesLeft, bytesLeft = entriesLeft-entries, bytesLeft-bytes
	}
	return c.Next, c.Done
}
