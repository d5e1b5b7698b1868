package broker

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/internal/subscriptions"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the subscriptions that read a history. They have a cursor instead of a route, and follow it from the
// past into the present. A durable session's shard does that. For a transient session a goroutine here does.

const (
	// findHistoryTimeout outlasts an election, and is below pendingTimeout.
	findHistoryTimeout = 5 * time.Second
	// historyPause is the time between two pages at the end of a history, and historyRetry that between two looks
	// of a reader that waits for memory or its gate.
	historyPause = 20 * time.Millisecond
	historyRetry = time.Second
	// historyReaderBytes estimates the memory of a historyReader, which is mostly the stack of its goroutine.
	historyReaderBytes = 8 << 10
)

// mayNameHistory reports whether a packet has to be handled on a goroutine that may wait for findHistories.
func (c *conn) mayNameHistory(h packet.Header, body []byte) bool {
	return h.Type == packet.TypeSubscribe && history.MayOccurIn(body)
}

// findHistories returns the histories that the filters of p name, by name. It blocks if they name any. p has the client's own names.
func (c *conn) findHistories(p *packet.Subscribe) (found map[string]*shoalpb.HistoryInfo, err error) {
	if !slices.ContainsFunc(p.Subscriptions, func(s packet.Subscription) bool { return historyIn(s.Filter) != "" }) {
		return nil, nil
	}
	c.broker.hub.Leave() // the output of others must not wait
	defer c.broker.hub.Enter()
	ctx, cancel := context.WithTimeout(c.broker.ctx, findHistoryTimeout)
	defer cancel()
	found = map[string]*shoalpb.HistoryInfo{}
	for _, s := range p.Subscriptions {
		name := historyIn(s.Filter)
		if _, isKnown := found[name]; name == "" || isKnown {
			continue
		}
		if found[name], err = c.broker.cluster.FindHistory(ctx, name); err != nil {
			return nil, &packet.Error{Code: packet.CodeServerUnavailable, Packet: packet.TypeSubscribe, Reason: err.Error()}
		}
		if h := found[name]; h != nil && !isHistoryOf(h, c.accepted.namespace) {
			found[name] = nil
		}
	}
	return found, nil
}

// historyIn returns the history that a filter names, also within a Shared Subscription, or "".
func historyIn(filter string) string {
	if subscriptions.IsShared(filter) {
		_, filter, _, _ = topic.ParseShare(filter)
	}
	if name, ok := history.NameIn(filter); ok {
		return name
	}
	return ""
}

func (c *conn) namesHistory(filter string) bool {
	_, ok := history.NameIn(c.own(filter))
	return ok
}

// openHistory is checkSubscription for a filter that names the history h.
func (c *conn) openHistory(p *packet.Subscribe, s *packet.Subscription, h *shoalpb.HistoryInfo) (*shoalpb.HistoryCursor, packet.Code) {
	offset := ""
	if i := slices.IndexFunc(p.UserProperties, func(u packet.UserProperty) bool { return u.Key == history.StreamOffset }); i >= 0 {
		offset = p.UserProperties[i].Value
	}
	cursor, err := history.Open(h, c.own(s.Filter), offset)
	if err == nil {
		err = mountCursor(cursor, c.accepted.namespace)
	}
	permissions := c.permissions.Load()
	switch denial := c.serviceDenial(s); {
	case denial != "":
		return nil, c.denySubscription(s, packet.CodeNotAuthorized, denial)
	case permissions != nil && !(*permissions).Receive(history.Topic(h.State.Definition.Name)):
		return nil, c.denySubscription(s, packet.CodeNotAuthorized, event.DeniedHistory)
	case err != nil || topic.ValidateFilter(s.Filter) != nil:
		return nil, c.denySubscription(s, packet.CodeTopicFilterInvalid, event.DeniedHistoryFilter)
	case c.accepted.bounds.Load().IsTooLong(c.own(s.Filter)):
		c.broker.admission.Count(admission.LimitTopic)
		return nil, c.denySubscription(s, packet.CodeTopicFilterInvalid, event.DeniedFilterLength)
	case len(cursor.Filters) > 0 && !maySubscribe(permissions, cursor.Filters[0], s.QoS, false):
		return nil, c.denySubscription(s, packet.CodeNotAuthorized, event.DeniedSubscribe)
	}
	return cursor, packet.Code(s.QoS)
}

// historyReader is a transient session's subscription to a history. The connection's lock guards it.
type historyReader struct {
	sub  *shoalpb.Subscription // immutable: a change replaces it
	stop context.CancelFunc
	room chan struct{} // wakes followHistory
	// unread is how many records lie behind the cursor. It is known only while the client stands still.
	unread uint64
}

// addHistoryReader adds a subscription of a transient session. One that it replaces gives it its place.
func (c *conn) addHistoryReader(sub *shoalpb.Subscription, code *packet.Code) (existed bool) {
	existed = c.unsubscribeOrdinary(sub.Filter)
	limit := history.MaxSubscriptions
	if !existed {
		limit = min(limit, c.accepted.bounds.Load().TransientSubscriptions()-c.broker.subs.Len(c))
	}
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != phaseServing {
		return existed
	}
	readers := c.ensureReaders()
	if i := c.findHistoryReader(sub.Filter); i >= 0 {
		sub.History = readers.histories[i].sub.History
		readers.histories[i].sub = sub
		return true
	}
	if len(readers.histories) >= limit || c.broker.memory.IsShort(memory.RefuseConnects) {
		*code = packet.CodeQuotaExceeded
		c.broker.admission.Count(admission.LimitSubscriptions)
		return existed
	}
	ctx, stop := context.WithCancel(c.broker.ctx)
	r := &historyReader{sub: sub, stop: stop, room: make(chan struct{}, 1)}
	readers.histories = append(readers.histories, r)
	c.countHistoryReader(1)
	c.broker.tasks.Go(func() { c.followHistory(ctx, r) })
	return existed
}

// countHistoryReader counts a reader that the session got (delta is 1) or lost (-1) among the node's subscriptions.
func (c *conn) countHistoryReader(delta int) {
	c.broker.subs.Count.Add(int64(delta))
	c.addMemory(memory.Subscriptions, delta*historyReaderBytes)
}

// ordinaryLimit returns how many subscriptions a transient session may have beside its readers.
func (c *conn) ordinaryLimit() int {
	c.io.Lock()
	defer c.unlock()
	return c.accepted.bounds.Load().TransientSubscriptions() - len(c.historyReaders())
}

// unsubscribeOrdinary removes a subscription from before its history existed.
func (c *conn) unsubscribeOrdinary(filter string) (existed bool) {
	if _, existed = c.broker.subs.Lookup(c, filter); existed {
		c.unsubscribeTransient([]string{filter})
	}
	return existed
}

// historyReaders returns the subscriptions of a transient session to histories. Locked.
func (c *conn) historyReaders() []*historyReader {
	if c.cold == nil || c.cold.readers == nil {
		return nil
	}
	return c.cold.readers.histories
}

func (c *conn) findHistoryReader(filter string) int {
	return slices.IndexFunc(c.historyReaders(), func(r *historyReader) bool { return r.sub.Filter == filter })
}

// removeHistoryReader reports whether the session had a subscription to a history with this filter. Locked.
func (c *conn) removeHistoryReader(filter string) bool {
	i := c.findHistoryReader(filter)
	if i >= 0 {
		readers := c.cold.readers
		readers.histories[i].stop()
		readers.histories = slices.Delete(readers.histories, i, i+1)
		c.countHistoryReader(-1)
	}
	return i >= 0
}

// wakeHistoryReaders is called when the client has room for another page. Locked.
func (c *conn) wakeHistoryReaders() {
	for _, r := range c.historyReaders() {
		select {
		case r.room <- struct{}{}:
		default:
		}
	}
}

// followHistory delivers one page after the other, until ctx ends.
func (c *conn) followHistory(ctx context.Context, r *historyReader) {
	timer := time.NewTimer(historyRetry)
	defer timer.Stop()
	var measured time.Time
	for {
		c.io.Lock()
		sub, messages, bytes, isStalled := r.sub, 0, 0, c.isStalled
		if ctx.Err() == nil {
			messages, bytes = c.turn().HistoryRoom()
		}
		c.unlock()
		room, wait := r.room, historyRetry
		if messages > 0 {
			page, err := c.broker.cluster.FollowHistory(ctx, c.accepted.clientID, sub, messages, bytes)
			if err == nil && (!c.deliverHistoryPage(ctx, r, page) || !page.AtEnd) {
				continue
			}
			room, wait = nil, historyPause
		} else if isStalled && time.Since(measured) >= unreadInterval {
			measured = time.Now()
			c.measureUnread(ctx, r, sub.History.Name)
		}
		timer.Reset(wait)
		select {
		case <-room:
		case <-timer.C:
		case <-ctx.Done():
			return
		}
	}
}

// deliverHistoryPage queues the messages of a page that the client may receive, and moves the cursor. It returns false if
// the page has to be read again.
func (c *conn) deliverHistoryPage(ctx context.Context, r *historyReader, page *shoalpb.HistoryReply) bool {
	c.io.Lock()
	defer c.unlock()
	if ctx.Err() != nil || !c.turn().OfferHistory(r.sub, page.Messages) {
		return false
	}
	r.sub = proto.CloneOf(r.sub)
	r.sub.History = page.Next
	return true
}
