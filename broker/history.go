package broker

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the subscriptions that read a history. They have a cursor instead of a route, and follow it from the
// past into the present. A durable session's shard does that. For a transient session a goroutine here does.

const (
	// findHistoryTimeout outlasts an election, and is below pendingTimeout.
	findHistoryTimeout = 5 * time.Second
	// A page has at most historyPageMessages and historyPageBytes. The next one is read when half of that is left.
	historyPageMessages = 1024
	historyPageBytes    = 256 << 10
	// historyPause is the time between two pages at the end of a history, and historyRetry that between two looks
	// of a reader that waits for memory or its gate.
	historyPause = 20 * time.Millisecond
	historyRetry = time.Second
)

// historyCluster is a Cluster with histories.
type historyCluster interface {
	// FindHistory returns nil if there is no history of that name. It blocks.
	FindHistory(ctx context.Context, name string) (*shoalpb.HistoryInfo, error)
	// FollowHistory blocks until it has the page at the cursor of sub, which may be empty. It fails only when ctx ends.
	FollowHistory(ctx context.Context, client string, sub *shoalpb.Subscription, messages, bytes int) (*shoalpb.HistoryReply, error)
}

// mayNameHistory reports whether a packet has to be handled on a goroutine that may wait for findHistories.
func (c *conn) mayNameHistory(h packet.Header, body []byte) bool {
	return h.Type == packet.TypeSubscribe && history.MayOccurIn(body)
}

// findHistories returns the histories that the filters of p name, by name. It blocks if they name any.
func (c *conn) findHistories(p *packet.Subscribe) (found map[string]*shoalpb.HistoryInfo, err error) {
	cluster, ok := c.broker.cluster.(historyCluster)
	if !ok || !slices.ContainsFunc(p.Subscriptions, func(s packet.Subscription) bool { return namesHistory(s.Filter) }) {
		return nil, nil
	}
	c.broker.hub.Leave() // the output of others must not wait
	defer c.broker.hub.Enter()
	ctx, cancel := context.WithTimeout(c.broker.ctx, findHistoryTimeout)
	defer cancel()
	found = map[string]*shoalpb.HistoryInfo{}
	for _, s := range p.Subscriptions {
		name, ok := history.NameIn(s.Filter)
		if _, isKnown := found[name]; !ok || isKnown {
			continue
		}
		if found[name], err = cluster.FindHistory(ctx, name); err != nil {
			return nil, &packet.Error{Code: packet.CodeServerUnavailable, Packet: packet.TypeSubscribe, Reason: err.Error()}
		}
	}
	return found, nil
}

func namesHistory(filter string) bool {
	_, ok := history.NameIn(filter)
	return ok
}

// openHistory is checkSubscription for a filter that names the history h.
func (c *conn) openHistory(p *packet.Subscribe, s *packet.Subscription, h *shoalpb.HistoryInfo) (*shoalpb.HistoryCursor, packet.Code) {
	offset := ""
	if i := slices.IndexFunc(p.UserProperties, func(u packet.UserProperty) bool { return u.Key == history.StreamOffset }); i >= 0 {
		offset = p.UserProperties[i].Value
	}
	cursor, err := history.Open(h, s.Filter, offset)
	permissions := c.permissions.Load()
	switch {
	case permissions != nil && !(*permissions).Receive(history.Topic(h.State.Definition.Name)):
		return nil, c.denySubscription(s, packet.CodeNotAuthorized, event.DeniedHistory)
	case err != nil || topic.ValidateFilter(s.Filter) != nil:
		return nil, c.denySubscription(s, packet.CodeTopicFilterInvalid, event.DeniedHistoryFilter)
	case c.accepted.bounds.IsTooLong(s.Filter):
		c.broker.admission.Count(admission.LimitTopic)
		return nil, c.denySubscription(s, packet.CodeTopicFilterInvalid, event.DeniedFilterLength)
	case len(cursor.Filters) > 0 && !maySubscribe(permissions, cursor.Filters[0], s.QoS, false):
		return nil, c.denySubscription(s, packet.CodeNotAuthorized, event.DeniedSubscribe)
	}
	return cursor, packet.Code(s.QoS)
}

// mayReadHistoryOf reports whether the client may read the history from which a message comes. That holds for a message
// from none.
func mayReadHistoryOf(permissions access.Permissions, m *shoalpb.Message) bool {
	return m.History == nil || permissions.Receive(history.Topic(m.History.Name))
}

// historyReader is a transient session's subscription to a history. The connection's lock guards it.
type historyReader struct {
	sub  *shoalpb.Subscription // immutable: a change replaces it
	stop context.CancelFunc
	room chan struct{} // wakes followHistory
}

// addHistoryReader adds a subscription of a transient session. One that it replaces gives it its place.
func (c *conn) addHistoryReader(sub *shoalpb.Subscription, code *packet.Code) (existed bool) {
	existed = c.unsubscribeOrdinary(sub.Filter)
	c.io.Lock()
	defer c.unlockAndReport()
	if c.phase.Load() != phaseServing {
		return existed
	}
	out := c.ensureOutgoing()
	if i := out.findReader(sub.Filter); i >= 0 {
		sub.History = out.readers[i].sub.History
		out.readers[i].sub = sub
		return true
	}
	if len(out.readers) >= history.MaxSubscriptions || c.broker.memory.IsShort(memory.RefuseConnects) {
		*code = packet.CodeQuotaExceeded
		c.broker.admission.Count(admission.LimitSubscriptions)
		return existed
	}
	ctx, stop := context.WithCancel(c.broker.ctx)
	r := &historyReader{sub: sub, stop: stop, room: make(chan struct{}, 1)}
	out.readers = append(out.readers, r)
	c.broker.tasks.Go(func() { c.followHistory(ctx, r) })
	return existed
}

// unsubscribeOrdinary removes a subscription from before its history existed.
func (c *conn) unsubscribeOrdinary(filter string) (existed bool) {
	if _, existed = c.broker.subs.Lookup(c, filter); existed {
		c.unsubscribeTransient([]string{filter})
	}
	return existed
}

func (out *outgoing) findReader(filter string) int {
	return slices.IndexFunc(out.readers, func(r *historyReader) bool { return r.sub.Filter == filter })
}

// removeHistoryReader reports whether the session had a subscription to a history with this filter. Locked.
func (c *conn) removeHistoryReader(filter string) bool {
	out := c.outgoing
	if out == nil {
		return false
	}
	i := out.findReader(filter)
	if i >= 0 {
		out.readers[i].stop()
		out.readers = slices.Delete(out.readers, i, i+1)
	}
	return i >= 0
}

// historyRoom returns how large the next page may be, or 0 messages if it has to wait. Readers leave half of the queue to
// other messages. Locked.
func (c *conn) historyRoom() (messages, bytes int) {
	limits, queue := c.accepted.bounds.Limits, c.outgoing.session
	messages, bytes = max(min(historyPageMessages, limits.MaxQueuedMessages/3), 1), max(min(historyPageBytes, limits.MaxQueuedBytes/3), 1)
	if 2*queue.Queued() > messages || 2*queue.QueuedBytes() > bytes || c.io.Pending() > min(historyPageBytes, c.broker.config.MaxOutputBytes)/2 {
		return 0, 0
	}
	if c.subscribing > 0 || c.isGated() || c.broker.memory.IsShort(memory.DropQoS0) {
		return 0, 0
	}
	return messages, min(bytes, max(c.broker.config.MaxOutputBytes/2, 1))
}

// wakeHistoryReaders is called when the client may have room for another page. Locked.
func (c *conn) wakeHistoryReaders() {
	if c.outgoing == nil || len(c.outgoing.readers) == 0 {
		return
	}
	if messages, _ := c.historyRoom(); messages == 0 {
		return
	}
	for _, r := range c.outgoing.readers {
		select {
		case r.room <- struct{}{}:
		default:
		}
	}
}

// followHistory delivers one page after the other, until ctx ends.
func (c *conn) followHistory(ctx context.Context, r *historyReader) {
	cluster, timer := c.broker.cluster.(historyCluster), time.NewTimer(historyRetry)
	defer timer.Stop()
	for {
		c.io.Lock()
		sub, messages, bytes := r.sub, 0, 0
		if ctx.Err() == nil && c.phase.Load() == phaseServing {
			messages, bytes = c.historyRoom()
		}
		c.io.Unlock()
		room, wait := r.room, historyRetry
		if messages > 0 {
			page, err := cluster.FollowHistory(ctx, c.accepted.clientID, sub, messages, bytes)
			if err == nil && (!c.deliverHistoryPage(ctx, r, page) || !page.AtEnd) {
				continue
			}
			room, wait = nil, historyPause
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
	if ctx.Err() != nil || c.phase.Load() != phaseServing || c.isGated() {
		c.io.Unlock()
		return false
	}
	defer c.unlockAndReport()
	r.sub = proto.CloneOf(r.sub)
	r.sub.History = page.Next
	// With Value, newer messages do not push it out of the queue.
	d, now := session.Delivery{QoS: uint8(r.sub.Qos), Value: true}, c.broker.metrics.clock()
	if r.sub.Identifier != 0 {
		d.Identifiers = []uint32{r.sub.Identifier}
	}
	for _, m := range page.Messages {
		if d.Message = m; !c.mayReceive(m) || c.phase.Load() != phaseServing {
			continue
		}
		if c.broker.metrics.matched.Add(1); d.QoS == 0 {
			c.appendRetainedQoS0(&d)
		} else {
			c.enqueueUnlimited(d, now)
		}
	}
	return true
}
