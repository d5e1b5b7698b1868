package broker

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/subscriptions"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// replayState is the state of the replays of a transient session. A replay sends retained messages
// to a new subscription; for a durable session its shard does that. The connection's lock guards
// the state.
//
// The messages are read page by page (replay_read.go). They are sent one filter after the other in
// the order of the SUBACKs, while little else waits for the client (hasRoomForReplay). So a replay
// of any length takes the memory of a few pages, and live messages and PINGRESP wait behind little
// of it.
//
// If a live message with RETAIN 1 arrives before the replay has reached its topic, it
// replaces the retained message: it is delivered with RETAIN 1, and the replay leaves the
// topic out ([MQTT-4.6.0-6]). If the client loses such a message after the page with its topic
// was requested, the replay comes back to the topic at its end (replay_missed.go).
type replayState struct {
	// unfinished has all replays that have not ended. queue has the replays to read next, in order;
	// some may have ended.
	unfinished replaySet
	queue      []*replay
	// unprobed are the replays that may begin, and for which it is unknown whether they have
	// messages. Most new subscriptions get none, so one request asks about many.
	unprobed []*replay
	// subscribing are the replays between announceReplay and confirmReplay. Their subscriptions may
	// exist already.
	subscribing []*replay
	// filterBytes is the memory of the unfinished replays, pageBytes that of their pages, and
	// missedBytes that of their missed topics.
	filterBytes, pageBytes, missedBytes int

	// current is the replay that is being sent, nil for none.
	current *replay
	// requesting: a request is unanswered, or a timer will repeat it. nextRequest is the request
	// that unlockAndReport must make.
	requesting  bool
	nextRequest func()
	backoff     time.Duration

	// Live messages go first, but retained messages get turns: see hasRoomForReplay. turnMessages
	// is how many may still be sent in this turn. The next turn begins when the entry turnAfter is
	// sent. turnOutputBytes is the size up to which they may fill an output that is never empty.
	turnMessages, turnOutputBytes int
	turnAfter                     uint64

	live liveTopics
}

// bytes estimates the memory of all replays.
func (rs *replayState) bytes() int {
	return rs.filterBytes + rs.pageBytes + rs.missedBytes + (len(rs.live.current)+len(rs.live.previous))*liveTopicBytes
}

// replay is the sending of retained messages for one subscription.
type replay struct {
	filter       string
	subscribedAt uint64          // when the subscription was made, in the time of subscriptions.Index
	progress     *replayProgress // nil until its first page is wanted
	index        int             // position in replayState.unfinished
	ended        bool
	probeQueued  bool // it is or was in replayState.unprobed
	noLocal      bool // the subscription has No Local
	hasMissed    bool // the client has lost a live message that the replay has to make up for
	beforeSuback bool // it has begun although SUBACK is not sent yet: see prefetchReplay
	// onFirstPage, if not nil, is called with the number of messages when the first page arrives.
	onFirstPage func(messages int)
}

// announceReplay is called before a subscription is made. From now on live retained messages are
// recorded, and may replace messages of its replay. The state is nil if the connection has ended.
func (c *conn) announceReplay(filter string, noLocal bool) (*replayState, *replay) {
	r := &replay{filter: filter, subscribedAt: c.broker.subs.Now() + 1, noLocal: noLocal}
	c.io.Lock()
	defer c.io.Unlock()
	if c.phase.Load() != phaseServing {
		return nil, r
	}
	if c.replays == nil {
		c.replays = new(replayState)
	}
	c.replays.subscribing = append(c.replays.subscribing, r)
	return c.replays, r
}

// confirmReplay is called after announceReplay, as soon as it is known whether the subscription
// gets a replay. It reports whether r was added; then the replay of a replaced subscription ends.
// Otherwise the earlier replay continues, so replacing a subscription loses no messages
// ([MQTT-3.8.4-4]).
func (c *conn) confirmReplay(rs *replayState, r *replay, subscribedAt uint64, wanted, replaces bool) bool {
	if rs == nil {
		return false
	}
	c.io.Lock()
	defer c.unlockAndReport()
	if c.replaysEnded(rs) {
		return false
	}
	rs.subscribing = slices.DeleteFunc(rs.subscribing, func(x *replay) bool { return x == r })
	if !wanted {
		if replaces && len(rs.unfinished.list) > 0 { // an earlier replay continues with the new options
			if earlier := rs.unfinished.find(r.filter); earlier != nil {
				earlier.noLocal = r.noLocal
			}
		}
		c.continueReplays()
		return false
	}
	r.subscribedAt = subscribedAt
	if replaces {
		rs.endByFilter(r.filter)
	}
	rs.unfinished.add(r)
	rs.filterBytes += subscriptions.Bytes(r.filter)
	return true
}

// replaysEnded reports whether rs is obsolete, because its replays or the connection have ended.
// Locked.
func (c *conn) replaysEnded(rs *replayState) bool {
	return c.replays != rs || c.phase.Load() != phaseServing
}

// startReplays begins the replays that waited for SUBACK, or ends them if the subscription failed.
// Locked.
func (c *conn) startReplays(rs *replayState, list []*replay, granted bool) {
	if c.replaysEnded(rs) {
		return
	}
	for _, r := range list {
		switch {
		case r.beforeSuback:
			r.beforeSuback, r.onFirstPage = false, nil
		case r.ended:
		case granted:
			c.enqueueReplay(rs, r)
		default:
			rs.end(r)
		}
	}
	c.continueReplays()
}

// prefetchReplay reads the first page before SUBACK is sent, and then calls finish. So messages
// that are published after SUBACK arrive after a short replay, with RETAIN 0. It waits at
// most maxPrefetchTime, and does not wait for another replay. If there is nothing to wait for
// it returns false, and the caller must call finish.
func (c *conn) prefetchReplay(rs *replayState, list []*replay, finish func()) (waits bool) {
	c.io.Lock()
	i := slices.IndexFunc(list, func(r *replay) bool { return !r.ended })
	if i < 0 || c.replaysEnded(rs) || rs.current != nil || len(rs.queue) > 0 || !c.isNearlyIdle() {
		c.unlockAndReport()
		return false
	}
	r, came := list[i], false
	timer := time.AfterFunc(maxPrefetchTime, finish)
	r.beforeSuback = true
	rs.addUnprobed(list)
	r.onFirstPage = func(messages int) {
		switch {
		case !timer.Stop():
		case waits && len(list)+messages > maxShortSubscribe:
			c.io.Spawn(finish)
		case waits:
			c.io.Hold()
			c.broker.hub.Later(&c.io, finish)
		default:
			came = true
		}
	}
	c.enqueueReplay(rs, r)
	c.continueReplays()
	c.unlockAndReport() // requests the page, which may arrive at once
	c.io.Lock()
	defer c.unlockAndReport()
	waits = !came
	return waits
}

// enqueueReplay queues a replay. It removes ended replays, so that the queue does not grow if a
// client subscribes again and again without reading.
func (c *conn) enqueueReplay(rs *replayState, r *replay) {
	if len(rs.queue) > 2*len(rs.unfinished.list) {
		rs.queue = slices.DeleteFunc(rs.queue, func(r *replay) bool { return r.ended })
	}
	rs.queue = append(rs.queue, r)
	rs.addUnprobed([]*replay{r})
	c.endReplayTurn(rs) // older messages of its topics may be queued
}

// addUnprobed adds replays to unprobed. Their subscriptions must be visible on every node.
func (rs *replayState) addUnprobed(list []*replay) {
	if len(rs.unprobed) > 2*len(rs.unfinished.list) {
		rs.unprobed = slices.DeleteFunc(rs.unprobed, func(r *replay) bool { return r.ended })
	}
	for _, r := range list {
		if !r.ended && !r.probeQueued {
			r.probeQueued = true
			rs.unprobed = append(rs.unprobed, r)
		}
	}
}

// takeUnprobed removes and returns as many unprobed replays as fit into one request.
func (rs *replayState) takeUnprobed() (list []*replay) {
	for bytes := 0; len(rs.unprobed) > 0 && len(list) < anyRetainedFilters && bytes < anyRetainedBytes; {
		r := rs.unprobed[0]
		rs.unprobed[0], rs.unprobed = nil, rs.unprobed[1:]
		if !r.ended {
			list, bytes = append(list, r), bytes+len(r.filter)
		}
	}
	return list
}

// cancelReplay ends the replay of a filter, if there is one. Locked.
func (c *conn) cancelReplay(filter string) {
	if rs := c.replays; rs != nil {
		rs.endByFilter(filter)
		c.continueReplays()
	}
}

// endByFilter ends the replay of a filter, if there is one.
func (rs *replayState) endByFilter(filter string) {
	if r := rs.unfinished.find(filter); r != nil {
		rs.end(r)
	}
}

func (rs *replayState) end(r *replay) {
	r.ended = true
	rs.unfinished.remove(r)
	rs.filterBytes -= subscriptions.Bytes(r.filter)
	if r.progress != nil {
		rs.dropPage(r)
		rs.forgetMissed(r)
	}
	if rs.current == r {
		rs.current = nil
	}
}

// continueReplays sends retained messages while the client has room for them, and prepares the
// request for the next page when one is finished. Locked; the caller must release the lock with
// unlockAndReport.
func (c *conn) continueReplays() {
	rs := c.replays
	if rs == nil || c.phase.Load() != phaseServing || c.isGated() {
		return
	}
	for c.hasRoomForReplay(rs) {
		switch r := rs.current; {
		case r != nil && r.progress.page != nil && r.beforeSuback:
			return
		case r != nil && r.progress.page != nil:
			c.sendDelayed(true) // they may be older values
			c.sendNextRetained(rs, r)
		case rs.requesting:
			return
		case r != nil && r.progress.from.Done && (!r.progress.revisiting || len(r.progress.missed) == 0):
			rs.finishPass(r)
		case r != nil:
			c.prepareReplayRequest(rs)
			return
		case !rs.advance():
			if len(rs.unfinished.list) == 0 && len(rs.subscribing) == 0 {
				c.replays = nil
			}
			return
		}
	}
}

// advance makes the next replay in the queue the current one. It returns false if there is
// none.
func (rs *replayState) advance() bool {
	for len(rs.queue) > 0 {
		r := rs.queue[0]
		rs.queue[0], rs.queue = nil, rs.queue[1:]
		if !r.ended {
			r.ensureProgress()
			rs.current = r
			return true
		}
	}
	return false
}

// isNearlyIdle reports whether little waits for the client.
func (c *conn) isNearlyIdle() bool {
	return c.io.Pending() < replayOutputBytes && (c.outgoing == nil || c.outgoing.session.Queued() == 0)
}

// hasRoomForReplay reports whether a retained message may be sent. Live messages go first. But a
// client that is behind all the time must get its retained messages too, so they get a turn
// whenever it has read through its queue once.
func (c *conn) hasRoomForReplay(rs *replayState) bool {
	if c.io.Pending() >= max(replayOutputBytes, rs.turnOutputBytes) {
		return false
	}
	if c.outgoing == nil || c.outgoing.session.Queued() == 0 {
		return true
	}
	s := c.outgoing.session
	if s.ValueBytes() > c.accepted.bounds.MaxQueuedBytes/replayTurnDivisor {
		return false
	}
	if rs.turnMessages == 0 && s.FirstQueued() > rs.turnAfter {
		rs.turnMessages = max(s.Queued()/replayTurnDivisor, 1)
	}
	return rs.turnMessages > 0
}

// endReplayTurn makes retained messages wait for all that is in the queue now.
func (c *conn) endReplayTurn(rs *replayState) {
	if rs.turnMessages = 0; c.outgoing != nil {
		rs.turnAfter = c.outgoing.session.LastSeq()
	}
}

// extendReplayOutput is called when the client has read a part of its output. It makes room for
// some retained messages, even if the output is never empty. Locked.
func (c *conn) extendReplayOutput() {
	rs := c.replays
	if rs == nil {
		return
	}
	limit := c.broker.config.MaxOutputBytes
	if c.broker.outputGrows && c.broker.hasBurstMemory() {
		limit = max(limit, c.broker.burstBytes())
	}
	rs.turnOutputBytes = min(c.io.Pending(), limit) + replayOutputBytes/replayTurnDivisor
}

// sendNextRetained sends the next message of the page of r, or drops the page if it has to be read
// again.
func (c *conn) sendNextRetained(rs *replayState, r *replay) {
	p := r.progress.page
	m := p.messages[0]
	if p.liveCount < rs.live.forgotten || !c.sendRetained(rs, r, m) {
		if rs.dropPage(r); !p.isRevisit {
			r.progress.from = session.RetainedCursor{After: r.progress.lastSent}
		}
		return
	}
	if !p.isRevisit {
		r.progress.lastSent = m.Topic
	}
	if p.messages[0], p.messages = nil, p.messages[1:]; len(p.messages) == 0 {
		rs.dropPage(r)
	}
}

// sendRetained sends a retained message of the page of r ([MQTT-3.3.1-8],
// [MQTT-3.8.3-3]), unless the client has this message or a newer one. It reports false if
// that is unknown: then the page must be read again. Locked.
//
// When the page was read, every message that had reached the registers and matched the
// subscription had been delivered live. So there are three cases:
//
//   - No live message of the topic has arrived: the client gets this message.
//   - One from the same publisher has arrived: the client has this message or a newer one,
//     because the messages of one publisher reach register and subscribers in the same order.
//   - Only messages from other publishers have arrived: this message was matched before the
//     subscription was made. It is newer than the live messages that had arrived when the
//     page was requested, because the read waited for messages that were on their way then.
//     Against later ones the order is unknown.
//
// If the client has lost a message of the topic since the page was requested, the replay comes back
// to it.
func (c *conn) sendRetained(rs *replayState, r *replay, m *shoalpb.Message) bool {
	page := r.progress.page
	if lost, missed := r.progress.missed[m.Topic]; lost > page.liveCount || page.isRevisit && !missed {
		return true
	}
	live := rs.live.latestSince(hashOf(r.filter, m.Topic), page.sub.Born)
	switch {
	case page.sub.NoLocal && m.Publisher == c.accepted.clientID:
	case live == nil:
		c.deliverRetained(rs, page, m, true)
	case rs.live.latestSince(hashOf(r.filter, m.Topic, m.Publisher), page.sub.Born) != nil:
	case live.count > page.liveCount:
		return false
	default:
		c.deliverRetained(rs, page, m, live.valueStamp < page.sub.Born || page.sub.Retain)
	}
	rs.clearMissed(r, m.Topic)
	return true
}

// deliverRetained queues a message of a page, or puts it into the output, or drops and counts it.
func (c *conn) deliverRetained(rs *replayState, page *retainedPage, m *shoalpb.Message, retain bool) {
	c.broker.metrics.matched.Add(1)
	if c.dropIfForbidden(m) {
		return
	}
	d := session.Delivery{QoS: min(uint8(m.Qos), page.sub.QoS), Retain: retain, Value: true, Age: time.Since(page.arrivedAt), Message: m}
	if page.sub.ID != 0 {
		d.Identifiers = []uint32{page.sub.ID}
	}
	switch {
	case d.QoS == 0:
		c.appendRetainedQoS0(&d)
	case rs.turnMessages > 0 && session.ContentBytes(&d) <= c.accepted.bounds.MaxQueuedBytes: // the queue may be full
		c.enqueueUnlimited(d, c.broker.metrics.clock())
	default:
		c.enqueue(d)
	}
	if rs.turnMessages--; rs.turnMessages <= 0 {
		c.endReplayTurn(rs)
	}
}

// appendRetainedQoS0 puts a retained message of QoS 0 into the output, or drops and counts it.
func (c *conn) appendRetainedQoS0(d *session.Delivery) {
	p := packet.Publish{Retain: d.Retain, SubscriptionIDs: d.Identifiers}
	message.FillPublish(&p, d.Message)
	if p.HasExpiry {
		left := remainingExpiry(d)
		if left <= 0 { // [MQTT-3.3.2-5]
			c.broker.metrics.dropped[dropExpired].Add(1)
			return
		}
		p.MessageExpiry = message.ExpirySeconds(left)
	}
	if !c.appendPublish(&p) {
		c.broker.metrics.dropped[dropTooLarge].Add(1)
	}
}
