package shard

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// match is one copy of a message for a session. It has the highest granted QoS and the identifiers
// of the matching subscriptions that it is for ([MQTT-3.3.4-2] to [MQTT-3.3.4-5]).
type match struct {
	session *session
	from    *queue.Origin
	filter  *filter // orders copies with the same identifier
	qos     uint8   // min(published, granted)
	retain  bool
	merged  bool // the Origin in from belongs to this match alone
	queued  bool // it goes through the queue even with QoS 0
	isMoved bool // see backlog.Entry
	// wasHeld: it has waited for retained messages, and does not wait again.
	wasHeld bool
	// separate: the session gets several copies, and this one is only for the subscriptions with this from.
	// extra: it is not the first of them.
	separate, extra bool
	// overlaps is for how many subscriptions the copy is, besides the first.
	overlaps int32
}

// isFor reports whether the copy is for a subscription of its session, provided that its filter matches.
func (f *match) isFor(sub *subscription) bool { return !f.separate || sub.from == f.from }

// identifier returns the Subscription Identifier of a copy that has at most one, 0 for none.
func (f *match) identifier() uint32 {
	if f.from == nil {
		return 0
	}
	return f.from.IDs[0]
}

// merge makes f the copy for the subscriptions of other, too.
func (f *match) merge(other *match) {
	f.qos = max(f.qos, other.qos)
	f.retain = f.retain || other.retain
	f.overlaps += 1 + other.overlaps
	f.addIdentifiers(other.from)
}

// addIdentifiers adds the identifiers of another subscription.
func (f *match) addIdentifiers(from *queue.Origin) {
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
	// overlaps are the matches that may become separate copies. copies has those of one session.
	overlaps []overlap
	copies   []match
}

// overlap is another match of the session that has the index first in matcher.found.
type overlap struct {
	first int
	match match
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

// match returns the copies of a message. Sessions are in no order, but the copies for one session are.
// separate is Limits.SeparateCopies. The result is valid until the next call or clear.
func (mt *matcher) match(tree *topic.Trie[*filter], message *shoalpb.Message, separate bool) []match {
	tree.Match(message.Topic, mt.collect)
	for _, f := range mt.filters {
		for _, sub := range f.subs {
			if sub.options&optNoLocal != 0 && sub.session.client == message.Publisher {
				continue // [MQTT-3.8.3-3]
			}
			mt.add(sub, message, separate)
		}
	}
	return mt.finish()
}

// finish returns the copies for the subscriptions that were added.
func (mt *matcher) finish() []match {
	if len(mt.filters) > 1 {
		mt.resolveOverlaps()
		for i := range mt.found {
			if f := &mt.found[i]; f.merged { // the order of the filters must not matter
				slices.Sort(f.from.IDs)
				f.from.IDs = slices.Clone(f.from.IDs) // without spare room: the queue keeps it
			}
		}
	}
	return mt.found
}

// add adds one matching subscription.
func (mt *matcher) add(sub *subscription, message *shoalpb.Message, separate bool) {
	f := match{
		session: sub.session, from: sub.from, filter: sub.filter,
		qos: min(uint8(message.Qos), sub.options.qos()), retain: message.Retain && sub.options&optRetainAsPublished != 0,
	}
	if len(mt.filters) > 1 {
		if i, ok := mt.at[sub.session]; ok {
			if first := &mt.found[i]; separate && (f.from != nil || first.from != nil) {
				mt.overlaps = append(mt.overlaps, overlap{i, f})
			} else {
				first.merge(&f)
			}
			return
		}
		mt.at[sub.session] = len(mt.found)
	}
	mt.found = append(mt.found, f)
}

// resolveOverlaps adds the overlaps to found, session by session.
func (mt *matcher) resolveOverlaps() {
	slices.SortFunc(mt.overlaps, func(a, b overlap) int { return a.first - b.first })
	for rest := mt.overlaps; len(rest) > 0; {
		first := rest[0].first
		mt.copies = append(truncate(mt.copies), mt.found[first])
		for ; len(rest) > 0 && rest[0].first == first; rest = rest[1:] {
			mt.copies = append(mt.copies, rest[0].match)
		}
		list := copiesOf(mt.copies)
		mt.found[first] = list[0]
		mt.found = append(mt.found, list[1:]...)
	}
}

// copiesOf turns the matches of one session, in place, into its copies: one for all subscriptions without
// an identifier, then one for each of the others. The result does not depend on the order of list.
func copiesOf(list []match) []match {
	identified := 0
	for i := range list {
		identified += boolToInt(list[i].from != nil)
	}
	if identified > topic.MaxCopies {
		for i := 1; i < len(list); i++ {
			list[0].merge(&list[i])
		}
		return list[:1]
	}
	slices.SortFunc(list, func(a, b match) int {
		return cmp.Or(cmp.Compare(a.identifier(), b.identifier()), strings.Compare(a.filter.name, b.filter.name))
	})
	for ; len(list) > identified+1; list = list[1:] {
		list[1].merge(&list[0])
	}
	for i := range list {
		list[i].separate, list[i].extra = true, i > 0
	}
	return list
}

// clear removes the matches of the last message.
func (mt *matcher) clear() {
	clear(mt.filters)
	mt.filters = mt.filters[:0]
	clear(mt.found)
	mt.found = mt.found[:0]
	clear(mt.at)
	mt.overlaps, mt.copies = truncate(mt.overlaps), truncate(mt.copies)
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
		After:       s.lastEntry(),
		Values:      s.values(),
		Retain:      f.retain,
		Extra:       f.extra,
		Kept:        s.isKept(),
		Share:       f.from.Text(),
		Message:     message,
	}
}

// maxOrderedEntries is the longest queue for which QoS 0 messages wait. A client with more is not keeping up.
const maxOrderedEntries = 1 << 14

// lastEntry returns Volatile.After for a delivery that may overtake.
func (s *session) lastEntry() uint64 {
	if s.queue.EndSeq()-s.queue.SentHi() > maxOrderedEntries {
		return 0
	}
	return s.newestEntry()
}

// newestEntry returns about which number the newest message of the queue has, 0 if there is none.
func (s *session) newestEntry() uint64 {
	if s.queue.Len() == 0 {
		return 0
	}
	return s.queue.EndSeq() - 1
}
