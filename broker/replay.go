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
// The messages are read page by page, one filter after the other in the order of the SUBACKs,
// and sent while little else waits for the client. So a replay of any length takes the memory
// of one page, and live messages and PINGRESP wait behind at most replayOutputBytes of it.
//
// If a live message with RETAIN 1 arrives before the replay has reached its topic, it
// replaces the retained message: it is delivered with RETAIN 1, and the replay leaves the
// topic out ([MQTT-4.6.0-6]).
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
	filterBytes int // memory of owed

	// current is the replay that is being read, nil for none. page is the unsent rest of its
	// last page.
	current *replay
	page    page
	// asking: something was requested and has not arrived, or a timer will request it again.
	// asked is how many live messages had been noted when the last page was requested. wanted
	// is the request that unlock must make.
	asking  bool
	asked   uint64
	wanted  func()
	backoff time.Duration

	live liveTopics
}

// page are retained messages for one subscription.
type page struct {
	messages []*shoalpb.Message
	bytes    int       // of the whole page
	at       time.Time // when it arrived
	sub      subscriptions.Subscription
	// settled: before the page was read, the messages that were on their way at the time of
	// the request had arrived.
	settled bool
}

// bytes estimates the memory of all replays.
func (rs *replays) bytes() int {
	n := rs.filterBytes + (len(rs.live.young)+len(rs.live.old))*liveTopicBytes
	if len(rs.page.messages) > 0 {
		n += rs.page.bytes
	}
	return n
}

// replay sends the retained messages for one subscription.
type replay struct {
	among    *replays // nil if the connection has ended
	filter   string
	born     uint64 // when the subscription was made
	*reading        // nil until the replay is the current one
	ended    bool
	listed   bool // is or was in replays.unsure
	place    int  // in replays.owed
	noLocal  bool // the subscription has No Local
	// early: SUBACK has not been sent yet. ready, if not nil, is called when the first page
	// has arrived, with the number of its messages.
	early bool
	ready func(messages int)
}

// reading says how far a replay is. Most replays end before, because there are no messages for them.
type reading struct {
	from   session.RetainedCursor // end of the last page that was read
	passed string                 // the last topic that was sent, "" for none
	before string                 // the one before it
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
	if i < 0 || rs.hasEnded() || rs.current != nil || len(rs.queue) > 0 || !rs.hasRoom() {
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
	if rs.current == r {
		rs.current, rs.page = nil, page{}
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
		switch page := &rs.page; {
		case len(page.messages) > 0 && rs.current.early:
			return
		case len(page.messages) > 0:
			m := page.messages[0]
			page.messages[0], page.messages = nil, page.messages[1:]
			if !rs.send(m) {
				rs.again()
				continue
			}
			rs.current.before, rs.current.passed = rs.current.passed, m.Topic
		case rs.asking:
			return
		case rs.current != nil && rs.current.from.Done:
			rs.end(rs.current)
		case rs.current != nil:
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

// ask makes unlock request the next page of the current replay. If there are others behind it,
// it asks first which of them have messages at all.
//
// Live messages may be newer than the page. To find out, the read must first wait for messages
// that are on their way.
func (rs *replays) ask() {
	rs.asking = true
	if list := rs.takeUnsure(); len(list) > 0 {
		rs.wanted = func() { rs.probe(list) }
		return
	}
	r := rs.current
	r.from.Settle = r.from.Settle || rs.live.count > 0
	rs.asked, rs.wanted = rs.live.count, func() { rs.read(r) }
}

// probe ends those replays that have no messages. If it fails, the others are read page by
// page. The caller must not hold the lock.
func (rs *replays) probe(list []*replay) {
	filters := make([]string, len(list))
	for i, r := range list {
		filters[i] = r.filter
	}
	rs.node.cluster.AnyRetained(filters, func(some []bool, err error) {
		rs.io.Lock()
		defer rs.unlock()
		if rs.hasEnded() {
			return
		}
		rs.asking = false
		for i, r := range list {
			if err == nil && !some[i] && !r.ended {
				rs.end(r)
			}
			if r.ended {
				r.begun(0)
			}
		}
		rs.goOn()
	})
}

// begun tells prefetch that the first page has arrived, or that there is none.
func (r *replay) begun(messages int) {
	if r.ready != nil {
		r.ready(messages)
		r.ready = nil
	}
}

// again makes the rest of the page be read once more, starting after the topic that was sent
// last.
func (rs *replays) again() {
	rs.page = page{}
	rs.current.from = session.RetainedCursor{After: rs.current.passed, Settle: true}
}

// advance makes the next replay in the queue the current one. It returns false if there is
// none.
func (rs *replays) advance() bool {
	for len(rs.queue) > 0 {
		r := rs.queue[0]
		rs.queue[0], rs.queue = nil, rs.queue[1:]
		if !r.ended {
			r.reading = &reading{}
			rs.current = r
			return true
		}
	}
	return false
}

// hasRoom reports whether little output waits for the client. Locked.
func (rs *replays) hasRoom() bool {
	return rs.io.Pending() < replayOutputBytes && (rs.outgoing == nil || rs.outgoing.session.Queued() == 0)
}

// read requests a page. The caller must not hold the lock.
func (rs *replays) read(r *replay) {
	rs.node.cluster.Retained(r.filter, r.from, func(messages []*shoalpb.Message, next session.RetainedCursor, err error) {
		sub, stands := rs.node.subs.Lookup(rs.subscriber, r.filter)
		rs.io.Lock()
		defer rs.unlock()
		if rs.hasEnded() {
			return
		}
		rs.asking = false
		r.begun(len(messages))
		switch {
		case r.ended:
		case !stands:
			rs.end(r)
		case err != nil:
			rs.retry(err)
		default:
			rs.take(r, messages, next, sub)
		}
		rs.goOn()
	})
}

// take stores a page that has arrived. Locked.
func (rs *replays) take(r *replay, messages []*shoalpb.Message, next session.RetainedCursor, sub subscriptions.Subscription) {
	rs.backoff = 0
	rs.page = page{messages: slices.Clone(messages), at: time.Now(), sub: sub, settled: r.from.Settle || r.from.After == ""}
	r.from = next
	for _, m := range messages {
		rs.page.bytes += len(m.Topic) + len(m.Payload) + len(m.Properties) + messageBytes
	}
}

// retry requests the page again later, because the shard has no leader at the moment. Locked.
func (rs *replays) retry(err error) {
	rs.backoff = min(max(2*rs.backoff, minReplayBackoff), maxReplayBackoff)
	rs.asking = true
	rs.node.log.Debug("retained messages are not available", "client", rs.accepted.client, "filter", rs.current.filter, "error", err)
	time.AfterFunc(rs.backoff, func() {
		rs.io.Lock()
		defer rs.unlock()
		if !rs.hasEnded() {
			rs.asking = false
			rs.goOn()
		}
	})
}

// send sends a retained message for the subscription of the current page ([MQTT-3.3.1-8],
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
//     page was requested, if the read waited for messages that were on their way then.
//     Otherwise the order is unknown.
func (rs *replays) send(m *shoalpb.Message) bool {
	if rs.page.sub.NoLocal && m.Publisher == rs.accepted.client {
		return true
	}
	retain := true
	if live := rs.live.since(hashOf(m.Topic), rs.page.sub.Born); live != nil {
		switch {
		case rs.live.since(hashOf(m.Topic, m.Publisher), rs.page.sub.Born) != nil:
			return true
		case !rs.page.settled || live.count > rs.asked:
			return false
		}
		retain = live.given < rs.page.sub.Born || rs.page.sub.Retain
	}
	rs.node.metrics.matched.Add(1)
	if rs.withheld(m) {
		return true
	}
	d := session.Delivery{QoS: min(uint8(m.Qos), rs.page.sub.QoS), Retain: retain, Age: time.Since(rs.page.at), Message: m}
	if rs.page.sub.ID != 0 {
		d.Identifiers = []uint32{rs.page.sub.ID}
	}
	if d.QoS > 0 {
		rs.subscriber.enqueue(d)
		return true
	}
	p := packet.Publish{Retain: retain, SubscriptionIDs: d.Identifiers}
	message.FillPublish(&p, m)
	if p.HasExpiry {
		left := remaining(&d)
		if left <= 0 { // [MQTT-3.3.2-5]
			rs.node.metrics.dropped[dropExpired].Add(1)
			return true
		}
		p.MessageExpiry = message.ExpirySeconds(left)
	}
	if !rs.appendPublish(&p) {
		rs.node.metrics.dropped[dropTooLarge].Add(1)
	}
	return true
}
