package shard

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A reader is a subscription to a history. It has a cursor instead of a route. While its client is connected, the
// leader reads pages at the cursor and proposes them, so the entries and the cursor are committed together.
//
// A reader's Subscription is immutable: a change replaces it.

// readers returns the readers of s, ascending by filter.
func (s *session) readers() []*shoalpb.Subscription {
	if s.extra == nil {
		return nil
	}
	return s.extra.readers
}

func (s *session) findReader(filter string) (int, bool) {
	return slices.BinarySearchFunc(s.readers(), filter, func(r *shoalpb.Subscription, filter string) int { return strings.Compare(r.Filter, filter) })
}

func isReader(sub *shoalpb.Subscription) bool { return sub.History != nil }

// readersFit reports whether s has room for the readers among added. limit is that for its subscriptions of both sorts. A
// session may be above it from before readers counted, and may then repeat what it has.
func (m *machine) readersFit(s *session, added []*shoalpb.Subscription, limit int) bool {
	readers, more := len(s.readers()), 0
	for _, sub := range added {
		if _, has := s.findReader(sub.Filter); !has {
			_, isOrdinary := s.subs.find(sub.Filter)
			readers, more = readers+boolToInt(isReader(sub)), more+boolToInt(!isOrdinary)
		}
	}
	return readers <= names.MaxSubscriptions && (!m.rules.ReadersLimited || more == 0 || len(s.subs)+len(s.readers())+more <= limit)
}

// readerBytes returns what readers cost their user. Cursors repeat the filter.
func (m *machine) readerBytes(list ...*shoalpb.Subscription) (size int) {
	for _, r := range list {
		size += readerOverhead + 2*len(r.Filter)
	}
	return size * boolToInt(m.rules.ReadersLimited)
}

// newReaderBytes is readerBytes for the readers among added that s does not have yet.
func (m *machine) newReaderBytes(s *session, added []*shoalpb.Subscription) (size int) {
	for _, sub := range added {
		if _, has := s.findReader(sub.Filter); isReader(sub) && !has {
			size += m.readerBytes(sub)
		}
	}
	return size
}

// countReaders counts readers that a session got (delta is 1) or lost (-1).
func (m *machine) countReaders(s *session, delta int, list ...*shoalpb.Subscription) {
	m.histories.readerCount += delta * len(list)
	m.quotas.Hold(m.payerOf(s), delta*m.readerBytes(list...))
}

// countAllReaders is countReaders for the whole shard.
func (m *machine) countAllReaders(delta int) {
	for s := range m.histories.readers {
		m.countReaders(s, delta, s.readers()...)
	}
}

// setReader adds a reader, or changes the options of one. That keeps its place, or every reconnect would begin again.
func (m *machine) setReader(s *session, want *shoalpb.Subscription) (existed bool) {
	m.touch(s)
	if _, isOrdinary := s.subs.find(want.Filter); isOrdinary { // from before the history existed
		m.applyUnsubscribe(s, &shoalpb.Unsubscribe{Filters: []string{want.Filter}})
		existed = true
	}
	if i, has := s.findReader(want.Filter); has {
		was := s.extra.readers[i].History
		want = proto.CloneOf(want)
		want.History.Id, want.History.Offset, want.History.SinceUs, want.History.Missed = was.Id, was.Offset, was.SinceUs, was.Missed
		s.extra.readers[i], existed = want, true
	} else {
		m.addReader(s, want)
	}
	return existed
}

// addReader adds a reader with a filter that s does not have.
func (m *machine) addReader(s *session, r *shoalpb.Subscription) {
	i, _ := s.findReader(r.Filter)
	s.ensureExtra().readers = slices.Insert(s.readers(), i, r)
	m.histories.readers[s] = struct{}{}
	m.countReaders(s, 1, r)
}

// removeReader reports whether s had a reader with a filter.
func (m *machine) removeReader(s *session, filter string) bool {
	i, has := s.findReader(filter)
	if !has {
		return false
	}
	m.touch(s)
	m.countReaders(s, -1, s.extra.readers[i])
	if s.extra.readers = slices.Delete(s.extra.readers, i, i+1); len(s.extra.readers) == 0 {
		m.removeReaders(s)
	}
	return true
}

func (m *machine) removeReaders(s *session) {
	if s.extra != nil && s.extra.readers != nil {
		m.countReaders(s, -1, s.extra.readers...)
		s.extra.readers = nil
		delete(m.histories.readers, s)
	}
}

// restoreSubscription adds a subscription of either sort that comes from a backup or another shard.
func (m *machine) restoreSubscription(s *session, sub *shoalpb.Subscription) {
	if isReader(sub) {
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
	i, has := s.findReader(c.Filter)
	if !has || !proto.Equal(s.extra.readers[i].History, c.From) {
		return
	}
	m.touch(s)
	r, done := proto.CloneOf(s.extra.readers[i]), false
	var from *queue.Origin
	if r.Identifier != 0 {
		from = &queue.Origin{IDs: []uint32{r.Identifier}}
	}
	r.History, done = m.takePage(s, c, func(message *shoalpb.Message) (entries, bytes int) {
		if s.takeOverlap(message) {
			return 1, 0
		}
		m.forceEntry(s, backlog.Entry{Message: message, From: from, Flag: queue.Flag(r.Qos), HeadOnly: true})
		return 1, body.ContentBytes(message)
	})
	m.lose(s.client, backlog.Loss{Reason: loss.Overtaken, Count: c.Next.Missed - c.From.Missed})
	if s.extra.readers[i] = r; done {
		m.removeReader(s, c.Filter)
	}
	if state := s.connector(); state != nil && !s.holdsTail() {
		state.Overlap = nil
	}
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

// Reader is a subscription to a history at one moment.
type Reader struct {
	// Subscription is read only.
	Subscription *shoalpb.Subscription
	// Messages and Bytes are the room in its queue. Messages is 0 if it has to wait.
	Messages, Bytes int
	IsConnector     bool
	IsReplay        bool
	Client          string
	// Pins: a shortage stops the history's publishers rather than overtake it. AwayMs is how long its client has been offline. Only
	// AllReaders sets them.
	Pins   bool
	AwayMs uint64
}

// Readers returns the readers of a client, if it is connected.
func (m *machine) Readers(client string) (list []Reader) {
	s := m.sessions.byClient[client]
	if s == nil || !s.attached() {
		return nil
	}
	messages, bytes, low := m.queues.ReaderRoom(m.handle(s))
	for i, sub := range s.readers() {
		list = append(list, Reader{Subscription: sub, Messages: messages * boolToInt(low && s.hasTurn(i)), Bytes: bytes, IsConnector: s.connector() != nil, Client: client})
	}
	if s.runsHistoryReplay() { // it waits for a client that has just unsubscribed from everything
		messages, bytes, low = m.queues.ReplayRoom(m.handle(s))
		list = append(list, Reader{Subscription: s.replayReader(), Messages: messages * boolToInt(low && len(s.subs) > 0), Bytes: bytes, IsReplay: true, Client: client})
	}
	return list
}

// ReadingClients returns the connected clients with readers or a replay of a history.
func (m *machine) ReadingClients() (clients []string) {
	m.sessions.withOwner.From("", func(s *session) bool {
		if s.attached() && s.readsHistories() {
			clients = append(clients, s.client)
		}
		return true
	})
	return clients
}
