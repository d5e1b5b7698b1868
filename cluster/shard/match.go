package shard

import (
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// match is one session that gets a message: one copy at the highest granted QoS
// of its matching subscriptions, with the identifiers of all of them
// ([MQTT-3.3.4-2], [MQTT-3.3.4-3]).
type match struct {
	session *session
	from    *queue.Origin
	qos     uint8 // min(published, granted)
	retain  bool
	merged  bool // from belongs to this match alone
	queued  bool // it goes through the queue even with QoS 0
}

// through adds the identifiers of another subscription.
func (f *match) through(from *queue.Origin) {
	switch {
	case from == nil:
	case f.from == nil:
		f.from = from
	case f.merged:
		f.from.IDs = append(f.from.IDs, from.IDs...)
	default:
		f.from, f.merged = &queue.Origin{IDs: slices.Concat(f.from.IDs, from.IDs)}, true
	}
}

// matcher finds the sessions that match a message. It has no state, only buffers that are
// reused.
type matcher struct {
	filters []*filter
	collect func(*filter) bool // appends to filters
	found   []match
	at      map[*session]int // index in found, if more than one filter matched
}

func newMatcher() *matcher {
	mt := &matcher{at: map[*session]int{}}
	mt.collect = func(f *filter) bool {
		mt.filters = append(mt.filters, f)
		return true
	}
	return mt
}

// matchers are for the methods that only read, which may run at the same time.
var matchers = sync.Pool{New: func() any { return newMatcher() }}

// match returns the sessions that get a message, in no order. The result is
// valid until the next call or clear.
func (mt *matcher) match(tree *topic.Trie[*filter], message *shoalpb.Message) []match {
	tree.Match(message.Topic, mt.collect)
	for _, f := range mt.filters {
		for _, sub := range f.subs {
			if sub.options&optNoLocal != 0 && sub.session.client == message.Publisher {
				continue // [MQTT-3.8.3-3]
			}
			mt.add(sub, message)
		}
	}
	if len(mt.filters) > 1 {
		for i := range mt.found {
			if f := &mt.found[i]; f.merged { // the order of the filters must not matter
				slices.Sort(f.from.IDs)
				f.from.IDs = slices.Clone(f.from.IDs) // without spare room: the queue keeps it
			}
		}
	}
	return mt.found
}

// add adds one matching subscription to its session's match.
func (mt *matcher) add(sub *subscription, message *shoalpb.Message) {
	qos := min(uint8(message.Qos), sub.options.qos())
	retain := message.Retain && sub.options&optRetainAsPublished != 0
	if len(mt.filters) > 1 {
		if i, ok := mt.at[sub.session]; ok {
			f := &mt.found[i]
			f.qos = max(f.qos, qos)
			f.retain = f.retain || retain
			f.through(sub.from)
			return
		}
		mt.at[sub.session] = len(mt.found)
	}
	mt.found = append(mt.found, match{session: sub.session, from: sub.from, qos: qos, retain: retain})
}

// clear removes the matches of the last message.
func (mt *matcher) clear() {
	clear(mt.filters)
	mt.filters = mt.filters[:0]
	clear(mt.found)
	mt.found = mt.found[:0]
	clear(mt.at)
}

// volatile returns the delivery of a message whose effective QoS is 0.
func (f *match) volatile(message *shoalpb.Message) Volatile {
	s := f.session
	return Volatile{
		Client:      s.client,
		Conn:        s.conn,
		Node:        s.owner.node,
		Boot:        s.owner.boot,
		Identifiers: f.from.List(),
		Retain:      f.retain,
		Share:       f.from.Text(),
		Message:     message,
	}
}
