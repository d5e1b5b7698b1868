package leader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/internal/messaging/drops"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A reader's cursor is committed without messages once it is idleRecords or idleTime behind. Otherwise retention could
// pass it, although the reader has missed nothing.
const (
	idleRecords = 4096
	idleTime    = 5 * time.Second
)

// historyReaders fills the queues of connected sessions from the histories to which they subscribe. Each of these
// subscriptions has a goroutine.
type historyReaders struct {
	shard *ledShard
	leads *Leads
	// unread is the latest result of measureUnread.
	unread atomic.Pointer[unreadParts]

	mu sync.Mutex
	// byClient has a signal for each running goroutine, by its filter.
	byClient map[string]map[string]task.Signal
	// changed are the clients that run has to look at.
	changed map[string]struct{}
	wake    task.Signal
	// atEnd has the readers whose goroutines wait for new messages. Their committed cursors may be behind.
	atEnd map[readerKey]struct{}
}

type readerKey struct{ client, filter string }

func newHistoryReaders(s *ledShard, leads *Leads) *historyReaders {
	h := &historyReaders{
		shard: s, leads: leads, byClient: map[string]map[string]task.Signal{}, changed: map[string]struct{}{}, wake: task.NewSignal(), atEnd: map[readerKey]struct{}{},
	}
	h.unread.Store(&unreadParts{})
	return h
}

func (h *historyReaders) setAtEnd(key readerKey, atEnd bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if atEnd {
		h.atEnd[key] = struct{}{}
	} else {
		delete(h.atEnd, key)
	}
}

// notify says that the readers of clients may be new, or have room.
func (h *historyReaders) notify(clients []string) {
	if len(clients) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, client := range clients {
		h.changed[client] = struct{}{}
	}
	h.wake.Set()
}

// run starts and wakes the goroutines of readers.
func (h *historyReaders) run(ctx context.Context) {
	var clients []string
	h.shard.replica.Read(func(m *Machine) { clients = m.ReadingClients() })
	for h.notify(clients); ; {
		select {
		case <-h.wake:
		case <-ctx.Done():
			return
		}
		h.mu.Lock()
		changed := h.changed
		h.changed = map[string]struct{}{}
		h.mu.Unlock()
		for client := range changed {
			for _, r := range h.readersOf(client) {
				h.startOrWake(client, r.Subscription.Filter)
			}
		}
	}
}

func (h *historyReaders) readersOf(client string) (list []shard.Reader) {
	h.shard.replica.Read(func(m *Machine) { list = m.Readers(client) })
	return list
}

func (h *historyReaders) startOrWake(client, filter string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if room := h.byClient[client][filter]; room != nil {
		room.Set()
		return
	}
	if h.byClient[client] == nil {
		h.byClient[client] = map[string]task.Signal{}
	}
	room := task.NewSignal()
	h.byClient[client][filter] = room
	h.shard.tasks.Run(func(ctx context.Context) { h.follow(ctx, client, filter, room) })
}

// retire reports whether the goroutine of a reader that has gone may end. It may not if it was woken meanwhile.
func (h *historyReaders) retire(client, filter string, room task.Signal) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(room) > 0 {
		return false
	}
	delete(h.atEnd, readerKey{client, filter})
	if delete(h.byClient[client], filter); len(h.byClient[client]) == 0 {
		delete(h.byClient, client)
	}
	return true
}

// follow proposes one page after the other, until the subscription or its connection ends.
func (h *historyReaders) follow(ctx context.Context, client, filter string, room task.Signal) {
	var place readerPlace
	for ctx.Err() == nil {
		room.Clear()
		readers := h.readersOf(client)
		switch i := slices.IndexFunc(readers, func(r shard.Reader) bool { return r.Subscription.Filter == filter }); {
		case i < 0 && h.retire(client, filter, room):
			return
		case i < 0:
		case readers[i].Messages > 0:
			h.readPage(ctx, client, readers[i], &place)
		default:
			h.setAtEnd(readerKey{client, filter}, false)
			select {
			case <-room:
			case <-task.NextBeat(task.Grid): // not all that makes room has an effect
			case <-ctx.Done():
			}
		}
	}
}

// readerPlace is how far a reader has found no messages. The zero value says nothing.
type readerPlace struct {
	committed, ahead *shoalpb.HistoryCursor
	since            time.Time
}

func (h *historyReaders) readPage(ctx context.Context, client string, r shard.Reader, place *readerPlace) {
	from := r.Subscription.History
	if place.committed != from { // cursors are immutable
		*place = readerPlace{from, from, time.Now()}
	}
	r.Subscription = proto.CloneOf(r.Subscription)
	r.Subscription.History = place.ahead
	erases := h.shard.erases.Load()
	reply, err := h.leads.Follow(ctx, client, r)
	if err != nil || h.shard.erases.Load() != erases {
		return // the term is over, or the page has to be read again
	}
	h.setAtEnd(readerKey{client, r.Subscription.Filter}, reply.AtEnd)
	next := reply.Next
	page := &shoalpb.HistoryPage{Client: client, Filter: r.Subscription.Filter, From: from, Next: next, Messages: reply.Messages, Done: reply.AtEnd && next.End != nil}
	isDue := next.Id != from.Id || next.Missed != from.Missed || next.Offset >= from.Offset+idleRecords || next.Offset != from.Offset && time.Since(place.since) >= idleTime
	if len(page.Messages) == 0 && !page.Done && !isDue {
		place.ahead = next
		return
	}
	err = h.shard.commit(ctx, &shoalpb.Proposal{HistoryPage: page})
	if err == nil && !r.IsReplay {
		noteOvertaken(h.shard.config.Events, client, r.Subscription.Filter, next.Missed-from.Missed)
	}
	if reply.AtEnd || err != nil {
		task.Pause(ctx, FollowPause)
	}
}

// noteOvertaken records that a reader has missed messages, if it has.
func noteOvertaken(events *event.Recorder, client, filter string, missed uint64) {
	if missed > 0 {
		events.Note(event.Event{Kind: event.Drop, Client: client, Topic: filter, Reason: event.LostOvertaken, Count: missed})
	}
}

// FollowHistory is Follow for a transient session, whose losses this node counts.
func (l *Leads) FollowHistory(ctx context.Context, client string, sub *shoalpb.Subscription, messages, bytes int) (*shoalpb.HistoryReply, error) {
	reply, err := l.Follow(ctx, client, shard.Reader{Subscription: sub, Messages: messages, Bytes: bytes})
	if missed := reply.GetNext().GetMissed() - sub.History.Missed; err == nil && missed > 0 {
		drops.Count(l.config.Dropped, loss.Overtaken, missed)
		noteOvertaken(l.config.Events, client, sub.Filter, missed)
	}
	return reply, err
}
