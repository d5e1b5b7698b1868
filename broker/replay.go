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

// replays sends retained messages to the new subscriptions of a transient session. For a
// durable session its shard does that. Its fields are locked.
//
// The messages are read page by page (replay_read.go). They are sent one filter after the other in
// the order of the SUBACKs, while little else waits for the client (hasRoom). So a replay of any
// length takes the memory of a few pages, and live messages and PINGRESP wait behind little of it.
//
// If a live message with RETAIN 1 arrives before the replay has reached its topic, it
// replaces the retained message: it is delivered with RETAIN 1, and the replay leaves the
// topic out ([MQTT-4.6.0-6]). If the client loses such a message after the page with its topic
// was requested, the replay comes back to the topic at its end (replay_missed.go).
type replays struct {
	*subscriber
	// owed are the unfinished replays. queue are the replays to read next, in order; some may
	// have ended.
	owed  owedReplays
	queue []*replay
	// unsure are the replays that may begin, and of which nobody knows whether there are
	// messages for them. Most new subscriptions get none, so several of them are asked for at
	// once.
	unsure []*replay
	// subscribing are the replays between announce and owe. Their subscriptions may exist
	// already.
	subscribing []*replay
	// filterBytes is the memory of owed, pageBytes that of their pages, missedBytes that of their missed topics.
	filterBytes, pageBytes, missedBytes int

	// current is the replay that is being sent, nil for none.
	current *replay
	// asking: something was requested and has not arrived, or a timer will request it again.
	// wanted is the request that unlock must make.
	asking  bool
	wanted  func()
	backoff time.Duration

	// turn is how many messages may be sent although the queue is not empty. The next turn begins when the client
	// has got past the entry turnAfter. outputTurn is up to how many bytes a long output may be filled.
	turn, outputTurn int
	turnAfter        uint64

	live liveTopics
}

// bytes estimates the memory of all replays.
func (rs *replays) bytes() int {
	return rs.filterBytes + rs.pageBytes + rs.missedBytes + (len(rs.live.young)+len(rs.live.old))*liveTopicBytes
}

// replay sends the retained messages for one subscription.
type replay struct {
	among    *replays // nil if the connection has ended
	filter   string
	born     uint64 // when the subscription was made
	*reading        // nil until its first page is wanted
	ended    bool
	listed   bool // is or was in replays.unsure
	place    int  // in replays.owed
	noLocal  bool // the subscription has No Local
	// hasMissed: the client has lost a message that the replay has to bring.
	hasMissed bool
	// early: SUBACK has not been sent yet. ready, if not nil, is called when the first page
	// has arrived, with the number of its messages.
	early bool
	ready func(messages int)
}

// announce is called before a subscription is made. From now on live retained messages are
// noted, and may replace messages of its replay.
func announce(c *subscriber, filter string, noLocal bool) *replay {
	r := &replay{filter: filter, born: c.node.subs.Now() + 1, noLocal: noLocal}
	c.io.Lock()
	defer c.io.Unlock()
	if c.phase.Load() != serving {
		return r
	}
	if c.replays == nil {
		c.replays = &replays{subscriber: c}
	}
	r.among = c.replays
	r.among.subscribing = append(r.among.subscribing, r)
	return r
}

// owe is called after announce, as soon as it is known whether the subscription, made at
// born, gets a replay. If it does, the replay of the subscription that it replaces ends.
// Otherwise the earlier replay continues, so replacing a subscription loses no messages
// ([MQTT-3.8.4-4]).
func (r *replay) owe(born uint64, owed, replaces bool) bool {
	rs := r.among
	if rs == nil {
		return false
	}
	rs.io.Lock()
	defer rs.unlock()
	if rs.hasEnded() {
		return false
	}
	rs.subscribing = slices.DeleteFunc(rs.subscribing, func(x *replay) bool { return x == r })
	if !owed {
		if replaces && len(rs.owed.list) > 0 { // an earlier replay continues with the new options
			if earlier := rs.owed.find(r.filter); earlier != nil {
				earlier.noLocal = r.noLocal
			}
		}
		rs.goOn()
		return false
	}
	r.born = born
	if replaces {
		rs.drop(r.filter)
	}
	rs.owed.add(r)
	rs.filterBytes += subscriptions.Bytes(r.filter)
	return true
}

// hasEnded reports whether the connection has ended. Locked.
func (rs *replays) hasEnded() bool { return rs.subscriber.replays != rs || rs.phase.Load() != serving }

// start begins the replays that waited for SUBACK, or ends them if the subscription failed.
// Locked.
func (rs *replays) start(list []*replay, granted bool) {
	if rs.hasEnded() {
		return
	}
	for _, r := range list {
		switch {
		case r.early:
			r.early, r.ready = false, nil
		case r.ended:
		case granted:
			rs.enqueue(r)
		default:
			rs.end(r)
		}
	}
	rs.goOn()
}

// prefetch reads the first page before SUBACK is sent, and then calls finish. So messages
// that are published after SUBACK arrive after a short replay, with RETAIN 0. It waits at
// most maxPrefetchTime, and does not wait for another replay. If there is nothing to wait for
// it returns false, and the caller must call finish.
func (rs *replays) prefetch(list []*replay, finish func()) (waits bool) {
	rs.io.Lock()
	i := slices.IndexFunc(list, func(r *replay) bool { return !r.ended })
	if i < 0 || rs.hasEnded() || rs.current != nil || len(rs.queue) > 0 || !rs.isIdle() {
		rs.unlock()
		return false
	}
	r, came := list[i], false
	timer := time.AfterFunc(maxPrefetchTime, finish)
	r.early = true
	rs.suspect(list)
	r.ready = func(messages int) {
		switch {
		case !timer.Stop():
		case waits && len(list)+messages > shortSubscribe:
			rs.io.Spawn(finish)
		case waits:
			rs.io.Hold()
			rs.node.hub.Later(&rs.io, finish)
		default:
			came = true
		}
	}
	rs.enqueue(r)
	rs.goOn()
	rs.unlock() // requests the page, which may arrive at once
	rs.io.Lock()
	defer rs.unlock()
	waits = !came
	return waits
}

// enqueue queues a replay. It removes ended replays, so that the queue does not grow if a
// client subscribes again and again without reading.
func (rs *replays) enqueue(r *replay) {
	if len(rs.queue) > 2*len(rs.owed.list) {
		rs.queue = slices.DeleteFunc(rs.queue, func(r *replay) bool { return r.ended })
	}
	rs.queue = append(rs.queue, r)
	rs.suspect([]*replay{r})
	rs.endTurn() // older messages of its topics may be queued
}

// suspect adds replays to unsure. Their subscriptions must be visible on every node.
func (rs *replays) suspect(list []*replay) {
	if len(rs.unsure) > 2*len(rs.owed.list) {
		rs.unsure = slices.DeleteFunc(rs.unsure, func(r *replay) bool { return r.ended })
	}
	for _, r := range list {
		if !r.ended && !r.listed {
			r.listed = true
			rs.unsure = append(rs.unsure, r)
		}
	}
}

// takeUnsure removes the next replays from unsure: as many as one question may be about.
func (rs *replays) takeUnsure() (list []*replay) {
	for bytes := 0; len(rs.unsure) > 0 && len(list) < anyRetainedFilters && bytes < anyRetainedBytes; {
		r := rs.unsure[0]
		rs.unsure[0], rs.unsure = nil, rs.unsure[1:]
		if !r.ended {
			list, bytes = append(list, r), bytes+len(r.filter)
		}
	}
	return list
}

// unsubscribed ends the replay of a filter. rs may be nil. Locked.
func (rs *replays) unsubscribed(filter string) {
	if rs != nil {
		rs.drop(filter)
		rs.goOn()
	}
}

// drop ends the replay of a filter, if there is one.
func (rs *replays) drop(filter string) {
	if r := rs.owed.find(filter); r != nil {
		rs.end(r)
	}
}

func (rs *replays) end(r *replay) {
	r.ended = true
	rs.owed.remove(r)
	rs.filterBytes -= subscriptions.Bytes(r.filter)
	if r.reading != nil {
		rs.dropPage(r)
		rs.forgetMissed(r)
	}
	if rs.current == r {
		rs.current = nil
	}
}

// goOn sends messages while the client has room for them, and requests the next page when one
// is finished. rs may be nil. Locked; the caller must release the lock with the subscriber's
// unlock.
func (rs *replays) goOn() {
	if rs == nil || rs.phase.Load() != serving {
		return
	}
	for rs.hasRoom() {
		switch r := rs.current; {
		case r != nil && r.page != nil && r.early:
			return
		case r != nil && r.page != nil:
			rs.sendNext(r)
		case rs.asking:
			return
		case r != nil && r.from.Done && (!r.revisits || len(r.missed) == 0):
			rs.finishPass(r)
		case r != nil:
			rs.ask()
			return
		case !rs.advance():
			if len(rs.owed.list) == 0 && len(rs.subscribing) == 0 {
				rs.replays = nil
			}
			return
		}
	}
}

// advance makes the next replay in the queue the current one. It returns false if there is
// none.
func (rs *replays) advance() bool {
	for len(rs.queue) > 0 {
		r := rs.queue[0]
		rs.queue[0], rs.queue = nil, rs.queue[1:]
		if !r.ended {
			r.begin()
			rs.current = r
			return true
		}
	}
	return false
}

// isIdle reports whether little waits for the client.
func (rs *replays) isIdle() bool {
	return rs.io.Pending() < replayOutputBytes && (rs.outgoing == nil || rs.outgoing.session.Queued() == 0)
}

// hasRoom reports whether a retained message may be sent. Live messages go first. But a client that is behind all the
// time must get its retained messages too, so they get a turn whenever it has read through its queue once.
func (rs *replays) hasRoom() bool {
	if rs.io.Pending() >= max(replayOutputBytes, rs.outputTurn) {
		return false
	}
	if rs.outgoing == nil || rs.outgoing.session.Queued() == 0 {
		return true
	}
	s := rs.outgoing.session
	if s.ValueBytes() > rs.accepted.bounds.MaxQueuedBytes/replayTurnPart {
		return false
	}
	if rs.turn == 0 && s.FirstQueued() > rs.turnAfter {
		rs.turn = max(s.Queued()/replayTurnPart, 1)
	}
	return rs.turn > 0
}

// endTurn makes retained messages wait for all that is in the queue now.
func (rs *replays) endTurn() {
	if rs.turn = 0; rs.outgoing != nil {
		rs.turnAfter = rs.outgoing.session.LastSeq()
	}
}

// written gives retained messages a turn in an output that is never empty, because the client has read a part of it. rs
// may be nil. Locked.
func (rs *replays) written() {
	if rs == nil {
		return
	}
	most := rs.node.config.MaxOutputBytes
	if rs.node.outputGrows && rs.node.hasBurstMemory() {
		most = max(most, rs.node.burstBytes())
	}
	rs.outputTurn = min(rs.io.Pending(), most) + replayOutputBytes/replayTurnPart
}

// sendNext sends the next message of the page of r, or drops the page if it has to be read again.
func (rs *replays) sendNext(r *replay) {
	p := r.page
	m := p.messages[0]
	if p.asked < rs.live.forgotten || !rs.send(r, m) {
		if rs.dropPage(r); !p.revisits {
			r.from = session.RetainedCursor{After: r.passed}
		}
		return
	}
	if !p.revisits {
		r.passed = m.Topic
	}
	if p.messages[0], p.messages = nil, p.messages[1:]; len(p.messages) == 0 {
		rs.dropPage(r)
	}
}

// send sends a retained message of the page of r ([MQTT-3.3.1-8],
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
// If the client has lost a message of the topic since the page was requested, the replay comes back to it.
func (rs *replays) send(r *replay, m *shoalpb.Message) bool {
	page := r.page
	if lost, missed := r.missed[m.Topic]; lost > page.asked || page.revisits && !missed {
		return true
	}
	live := rs.live.since(hashOf(r.filter, m.Topic), page.sub.Born)
	switch {
	case page.sub.NoLocal && m.Publisher == rs.accepted.client:
	case live == nil:
		rs.give(page, m, true)
	case rs.live.since(hashOf(r.filter, m.Topic, m.Publisher), page.sub.Born) != nil:
	case live.count > page.asked:
		return false
	default:
		rs.give(page, m, live.given < page.sub.Born || page.sub.Retain)
	}
	rs.settle(r, m.Topic)
	return true
}

// give queues a message of a page, or puts it into the output, or drops and counts it.
func (rs *replays) give(page *page, m *shoalpb.Message, retain bool) {
	rs.node.metrics.matched.Add(1)
	if rs.withheld(m) {
		return
	}
	d := session.Delivery{QoS: min(uint8(m.Qos), page.sub.QoS), Retain: retain, Value: true, Age: time.Since(page.at), Message: m}
	if page.sub.ID != 0 {
		d.Identifiers = []uint32{page.sub.ID}
	}
	switch {
	case d.QoS == 0:
		rs.putRetained(&d)
	case rs.turn > 0 && session.ContentBytes(&d) <= rs.accepted.bounds.MaxQueuedBytes: // the queue may be full
		rs.push(d, rs.node.metrics.clock())
	default:
		rs.subscriber.enqueue(d)
	}
	if rs.turn--; rs.turn <= 0 {
		rs.endTurn()
	}
}

// putRetained puts a retained message of QoS 0 into the output, or drops and counts it.
func (rs *replays) putRetained(d *session.Delivery) {
	p := packet.Publish{Retain: d.Retain, SubscriptionIDs: d.Identifiers}
	message.FillPublish(&p, d.Message)
	if p.HasExpiry {
		left := remaining(d)
		if left <= 0 { // [MQTT-3.3.2-5]
			rs.node.metrics.dropped[dropExpired].Add(1)
			return
		}
		p.MessageExpiry = message.ExpirySeconds(left)
	}
	if !rs.appendPublish(&p) {
		rs.node.metrics.dropped[dropTooLarge].Add(1)
	}
}
