package delivery

import (
	"hash/maphash"
	"math"
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// liveTopics remembers the live messages with RETAIN 1 that a session got while retained sends wait for
// their topics. Its keys are hashes of the filter and the topic, and of these and the
// publisher. A collision of 64 bits, once in 10^9 retained sends of 100,000 topics, would leave a topic
// out. It keeps between maxLiveTopics and twice that many. Older ones can be
// forgotten: their messages have reached the registers before a later page is read.
type liveTopics struct {
	current, previous map[uint64]liveTopic
	count             uint64 // messages recorded or missed so far
	// previousCount is count when previous was completed. Messages up to forgotten may have been
	// forgotten.
	previousCount, forgotten uint64
}

// liveTopic describes the latest message of a topic. stamp is when it was matched, as in
// Live. valueStamp is the same for the latest message that replaced the message of a
// retained send. count is the message's number among all that were recorded.
type liveTopic struct{ stamp, valueStamp, count uint64 }

// Live is a live message that is being delivered. Stamp is when it was matched, in the time of
// subscriptions.Index. If the session gets several copies, Copies is set, and this is the copy Index.
type Live struct {
	Message *shoalpb.Message
	Stamp   uint64
	Copies  Copies
	Index   int
	// Overlaps is for how many subscriptions the copy is, besides the first.
	Overlaps int
}

// ifRetained returns m, or nil if m is nil or its message has no RETAIN.
func (m *Live) ifRetained() *Live {
	if m == nil || !m.Message.Retain {
		return nil
	}
	return m
}

// Copies says for which subscriptions the copies of a message are, as subscriptions.Copies does.
type Copies interface {
	IsFor(index int, filter string) bool
}

var hashSeed = maphash.MakeSeed()

// hashOf hashes strings that contain no zero byte.
func hashOf(parts ...string) uint64 {
	var h maphash.Hash
	h.SetSeed(hashSeed)
	for _, s := range parts {
		h.WriteString(s)
		h.WriteByte(0)
	}
	return h.Sum64()
}

// record stores a message under a hash. isValue says that it replaced the message of a retained send.
func (l *liveTopics) record(hash, stamp uint64, isValue bool) {
	if len(l.current) >= maxLiveTopics {
		l.current, l.previous = nil, l.current
		l.previousCount, l.forgotten = l.count, l.previousCount
	}
	if l.current == nil {
		l.current = make(map[uint64]liveTopic)
	}
	t, known := l.current[hash]
	if !known {
		t = l.previous[hash]
	}
	t.stamp, t.count = max(t.stamp, stamp), l.count
	if isValue {
		t.valueStamp = max(t.valueStamp, stamp)
	}
	l.current[hash] = t
}

// latestSince returns the latest message under a hash, or nil if none was matched at or after
// since.
func (l *liveTopics) latestSince(hash, since uint64) *liveTopic {
	if l.count == 0 {
		return nil
	}
	t, known := l.current[hash]
	if !known {
		t, known = l.previous[hash]
	}
	if !known || t.stamp < since {
		return nil
	}
	return &t
}

// eachWaiting calls visit for the retained sends that wait for the topic of m, among those of the
// subscriptions that m is for. rs and m may be nil.
func (rs *retainedSends) eachWaiting(m *Live, visit func(*RetainedSend)) {
	if m == nil || rs == nil {
		return
	}
	name := m.Message.Topic
	rs.eachMatching(name, func(r *RetainedSend) {
		if m.Stamp >= r.subscribedAt && r.waitsFor(name) && (m.Copies == nil || m.Copies.IsFor(m.Index, r.filter)) {
			visit(r)
		}
	})
}

// eachMatching calls visit for the retained sends whose filters match a Topic Name, also for those that are only announced.
func (rs *retainedSends) eachMatching(name string, visit func(*RetainedSend)) {
	rs.unfinished.match(name, func(r *RetainedSend) bool {
		visit(r)
		return true
	})
	for _, r := range rs.subscribing {
		if topic.MatchOne(r.filter, name) {
			visit(r)
		}
	}
}

// LeaveToRetainedSends reports whether a live message is only for new subscriptions that are not in force yet. Then it has
// not matched, and their retained sends bring the topic. Otherwise the holder must offer it. Such a message may have come by
// the route of an earlier subscription, and a newer one by none.
func (t *Turn) LeaveToRetainedSends(m *Live) bool {
	rs, name, others := t.s.retainedSends, m.Message.Topic, 1+m.Overlaps
	rs.eachWaiting(m, func(r *RetainedSend) {
		switch {
		case r.established || r.isInForce:
		case slices.Contains(rs.subscribing, r), r.noLocal && m.Message.Publisher == t.env.Client.ID:
			// The copy may be for other subscriptions only.
		case r.endsPlain(name) || rs.live.latestSince(hashOf(r.filter, name), r.subscribedAt) != nil:
			// The client has got a message of the topic, and needs all later ones: no page brings a deletion.
		default:
			others--
		}
	})
	if others > 0 {
		return false
	}
	if m.Message.Retain {
		rs.recordRetained(m.Message)
		rs.recordMissed(m)
	}
	return true
}

// isReplacedBy reports whether a live message replaces a message of one of the retained sends to client: it is
// the first of its topic, and the send waits for the topic. staysLive says that it is also for a subscription
// that is not new, which has to get it as a live message ([MQTT-3.3.1-12]). rs and m may be nil.
func (rs *retainedSends) isReplacedBy(m *Live, client string) (value, staysLive bool) {
	if m == nil || rs == nil || len(m.Message.Payload) == 0 {
		return false, false
	}
	others := 1 + m.Overlaps
	rs.eachWaiting(m, func(r *RetainedSend) {
		if r.noLocal && m.Message.Publisher == client {
			return
		}
		if live := rs.live.latestSince(hashOf(r.filter, m.Message.Topic), r.subscribedAt); live == nil || live.valueStamp < r.subscribedAt {
			if value = true; !r.established {
				others--
			}
		}
	})
	return value, value && others > 0
}

// recordLive records a live message that the client will get. value is the result of
// isReplacedBy. rs and m may be nil.
func (rs *retainedSends) recordLive(m *Live, value bool) {
	if m == nil || rs == nil {
		return
	}
	rs.eachWaiting(m, func(r *RetainedSend) {
		l, name := &rs.live, m.Message.Topic
		l.count++
		l.record(hashOf(r.filter, name), m.Stamp, value)
		l.record(hashOf(r.filter, name, m.Message.Publisher), m.Stamp, value)
		rs.clearMissed(r, name)
	})
}

// recordMissed records that the client does not get a live message, because its queue or its output
// is full. Retained sends that wait for the topic have to bring the message, or a newer one, from a page
// that is requested later. rs and m may be nil.
func (rs *retainedSends) recordMissed(m *Live) {
	rs.eachWaiting(m, func(r *RetainedSend) {
		l, own := &rs.live, hashOf(r.filter, m.Message.Topic, m.Message.Publisher)
		l.count++
		delete(l.current, own)
		delete(l.previous, own)
		r.hasMissed = true
		if r.progress != nil && (rs.requesting || !r.progress.isUnread(m.Message.Topic)) {
			rs.revisit(r, m.Message.Topic)
		}
	})
}

// recordLost is recordMissed for a live message that has waited, with or without RETAIN.
func (t *Turn) recordLost(d *session.Delivery) {
	if d.Message.Retain && d.Share == "" {
		t.s.retainedSends.recordMissed(&Live{Message: d.Message, Stamp: math.MaxUint64})
	}
}

// retainedSendSet has the unfinished retained sends of a session, at most one for each filter. A client may
// subscribe to thousands of filters at once, and mostly there are no messages for any of them. So
// the filters are indexed only at the first lookup. The zero value is empty.
type retainedSendSet struct {
	list    []*RetainedSend // see RetainedSend.index
	filters topic.Trie[*RetainedSend]
	indexed bool // filters has what list has; otherwise it is empty
}

func (o *retainedSendSet) add(r *RetainedSend) {
	r.index = len(o.list)
	o.list = append(o.list, r)
	if o.indexed {
		o.filters.Set(r.filter, r)
	}
}

// remove removes a retained send, which must be there.
func (o *retainedSendSet) remove(r *RetainedSend) {
	last := len(o.list) - 1
	o.list[r.index] = o.list[last]
	o.list[r.index].index = r.index
	o.list[last] = nil
	o.list = o.list[:last]
	if o.indexed {
		o.filters.Delete(r.filter)
	}
	if last == 0 {
		*o = retainedSendSet{}
	}
}

func (o *retainedSendSet) buildIndex() {
	if o.indexed {
		return
	}
	o.indexed, o.filters.Unordered = true, true
	for _, r := range o.list {
		o.filters.Set(r.filter, r)
	}
}

// find returns the retained send of a filter, nil if there is none.
func (o *retainedSendSet) find(filter string) *RetainedSend {
	if len(o.list) == 0 {
		return nil
	}
	o.buildIndex()
	r, _ := o.filters.Lookup(filter)
	return r
}

// match calls yield for the retained sends whose filters match a Topic Name, until yield returns false.
func (o *retainedSendSet) match(name string, yield func(*RetainedSend) bool) {
	if len(o.list) > 0 {
		o.buildIndex()
		o.filters.Match(name, yield)
	}
}
