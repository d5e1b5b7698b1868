package broker

import (
	"hash/maphash"

	"github.com/shoalmq/shoal/broker/subscriptions"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// liveTopics remembers the live messages with RETAIN 1 that a session got while replays wait for
// their topics. Its keys are hashes of the replay's filter and the topic, and of these and the
// publisher. A collision of 64 bits, once in 10^9 replays of 100,000 topics, would leave a topic
// out of the replay. It keeps between maxLiveTopics and twice that many. Older ones can be
// forgotten: their messages have reached the registers before a later page is read.
type liveTopics struct {
	young, old map[uint64]liveTopic
	count      uint64 // messages noted or missed so far
	// oldCount is count when old was completed. Messages up to forgotten may have been forgotten.
	oldCount, forgotten uint64
}

// liveTopic describes the latest message of a topic. stamp is when it was matched, in the
// time of subscriptions.Index. given is the same for the latest message that was delivered as
// a replay's value. count is the message's number among all that were noted.
type liveTopic struct{ stamp, given, count uint64 }

// liveMark is a live message with RETAIN 1 that is being delivered. stamp is when it was
// matched, in the time of subscriptions.Index. If the session gets several copies, this is
// copies[index].
type liveMark struct {
	message *shoalpb.Message
	stamp   uint64
	copies  subscriptions.Copies[*subscriber]
	index   int
}

// ofCopy returns the mark for one of several copies. m may be nil.
func (m *liveMark) ofCopy(copies subscriptions.Copies[*subscriber], index int) *liveMark {
	if m == nil {
		return nil
	}
	return &liveMark{m.message, m.stamp, copies, index}
}

var topicSeed = maphash.MakeSeed()

// hashOf hashes strings that contain no zero byte.
func hashOf(parts ...string) uint64 {
	var h maphash.Hash
	h.SetSeed(topicSeed)
	for _, s := range parts {
		h.WriteString(s)
		h.WriteByte(0)
	}
	return h.Sum64()
}

// note records a message under a hash. given: it was delivered as a replay's value.
func (l *liveTopics) note(hash, stamp uint64, given bool) {
	if len(l.young) >= maxLiveTopics {
		l.young, l.old = nil, l.young
		l.oldCount, l.forgotten = l.count, l.oldCount
	}
	if l.young == nil {
		l.young = make(map[uint64]liveTopic)
	}
	t, known := l.young[hash]
	if !known {
		t = l.old[hash]
	}
	t.stamp, t.count = max(t.stamp, stamp), l.count
	if given {
		t.given = max(t.given, stamp)
	}
	l.young[hash] = t
}

// since returns the latest message under a hash that was matched since born, when a
// subscription was made; nil if there is none.
func (l *liveTopics) since(hash, born uint64) *liveTopic {
	if l.count == 0 {
		return nil
	}
	t, known := l.young[hash]
	if !known {
		t, known = l.old[hash]
	}
	if !known || t.stamp < born {
		return nil
	}
	return &t
}

// eachWaiting calls visit for the replays that wait for the topic of m, among those of the subscriptions that
// m is for. rs and m may be nil.
func (rs *replays) eachWaiting(m *liveMark, visit func(*replay)) {
	if m == nil || rs == nil {
		return
	}
	name := m.message.Topic
	try := func(r *replay) bool {
		if m.stamp >= r.born && r.waitsFor(name) && (m.copies == nil || m.copies.IsFor(m.index, r.filter)) {
			visit(r)
		}
		return true
	}
	rs.owed.match(name, try)
	for _, r := range rs.subscribing {
		if topic.MatchOne(r.filter, name) {
			try(r)
		}
	}
}

// isValue reports whether a live message replaces the retained message of a replay: it is the
// first of its topic, and the replay waits for the topic. rs and m may be nil. Locked.
func (rs *replays) isValue(m *liveMark) (value bool) {
	if m == nil || rs == nil || len(m.message.Payload) == 0 {
		return false
	}
	rs.eachWaiting(m, func(r *replay) {
		if !value && (!r.noLocal || m.message.Publisher != rs.accepted.client) {
			live := rs.live.since(hashOf(r.filter, m.message.Topic), r.born)
			value = live == nil || live.given < r.born
		}
	})
	return value
}

// note records a live message that the client will get. value: it is delivered as a replay's
// value. rs and m may be nil. Locked.
func (rs *replays) note(m *liveMark, value bool) {
	if m == nil || rs == nil {
		return
	}
	rs.eachWaiting(m, func(r *replay) {
		l, name := &rs.live, m.message.Topic
		l.count++
		l.note(hashOf(r.filter, name), m.stamp, value)
		l.note(hashOf(r.filter, name, m.message.Publisher), m.stamp, value)
		rs.settle(r, name)
	})
}

// miss records that the client does not get a live message, because its queue or its output is full. Replays that wait
// for the topic have to bring the message, or a newer one, from a page that is requested later. rs may be nil. Locked.
func (rs *replays) miss(m *liveMark) {
	rs.eachWaiting(m, func(r *replay) {
		l, own := &rs.live, hashOf(r.filter, m.message.Topic, m.message.Publisher)
		l.count++
		delete(l.young, own)
		delete(l.old, own)
		r.hasMissed = true
		if r.reading != nil && (rs.asking || !r.isUnread(m.message.Topic)) {
			rs.revisit(r, m.message.Topic)
		}
	})
}

// owedReplays is the unfinished replays of a session, at most one for each filter. A client may
// subscribe to thousands of filters at once, and mostly there are no messages for any of them. So
// the filters are indexed only when somebody looks for one. The zero value is empty.
type owedReplays struct {
	list    []*replay // each knows its place
	filters topic.Trie[*replay]
	indexed bool // filters has what list has; otherwise it is empty
}

func (o *owedReplays) add(r *replay) {
	r.place = len(o.list)
	o.list = append(o.list, r)
	if o.indexed {
		o.filters.Set(r.filter, r)
	}
}

// remove removes a replay, which must be there.
func (o *owedReplays) remove(r *replay) {
	last := len(o.list) - 1
	o.list[r.place] = o.list[last]
	o.list[r.place].place = r.place
	o.list[last] = nil
	o.list = o.list[:last]
	if o.indexed {
		o.filters.Delete(r.filter)
	}
	if last == 0 {
		*o = owedReplays{}
	}
}

func (o *owedReplays) index() {
	if o.indexed {
		return
	}
	o.indexed, o.filters.Unordered = true, true
	for _, r := range o.list {
		o.filters.Set(r.filter, r)
	}
}

// find returns the replay of a filter, nil if there is none.
func (o *owedReplays) find(filter string) *replay {
	if len(o.list) == 0 {
		return nil
	}
	o.index()
	r, _ := o.filters.Lookup(filter)
	return r
}

// match calls yield for the replays whose filters match a Topic Name, until yield returns false.
func (o *owedReplays) match(name string, yield func(*replay) bool) {
	if len(o.list) > 0 {
		o.index()
		o.filters.Match(name, yield)
	}
}
