package retained

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Recent has the retained messages that connected clients were lately sent with QoS 0, and the later messages of
// their topics. A leader sends them again if a node has missed some: in an election, a pause, or when a link broke.
//
// Every replica fills it while it applies entries. It is in memory only and may differ between replicas, so the
// replicated state must not depend on it. S names a session. The zero value is empty.
type Recent[S comparable] struct {
	bySession map[S]*recentList
	topics    map[string]struct{} // of all values
	// bytes is the memory of all lists. It is too high by what has been removed since the last trim.
	bytes int
	last  *shoalpb.Message // the message that was added last, which is counted already
	// trimBytes and trimMs say when trim is due.
	trimBytes int
	trimMs    uint64
}

// recentList has the deliveries to one connection, in order.
type recentList struct {
	items []Delivery
	// forgotten is the number of the last value that is gone although no newer message of its topic has replaced it.
	forgotten uint64
	// pausedMs is when the connection's process was last seen fenced. Items age from then on.
	pausedMs uint64
}

// Delivery is a message as one connection was sent it. The fields are those of shard.Volatile.
type Delivery struct {
	Message                  *shoalpb.Message
	Identifiers              []uint32
	Values, After, AtMs      uint64
	IsValue, Retain, Ordered bool
}

const (
	// Up to minRecentBytes nothing is forgotten. Beyond, a delivery is kept for recentMs: by then its node has either got
	// it, or is fenced. Half of the memory that Trim is told limits all of them, within leastRecentLimit and mostRecentLimit.
	minRecentBytes   = 256 << 10
	recentMs         = 20_000
	leastRecentLimit = 8 << 20
	mostRecentLimit  = 64 << 20

	recentItemBytes    = 64
	recentMessageBytes = 256 // besides its contents, with its place in topics
)

// Add keeps a delivery to s.
func (r *Recent[S]) Add(s S, v Delivery) {
	list := r.bySession[s]
	if list == nil {
		if r.bySession == nil {
			r.bySession, r.topics = map[S]*recentList{}, map[string]struct{}{}
		}
		list = &recentList{forgotten: v.Values}
		if v.IsValue {
			list.forgotten--
		}
		r.bySession[s] = list
	}
	list.items = append(list.items, v)
	if r.bytes += recentItemBytes; v.Message != r.last {
		r.countMessage(v.Message)
	}
}

func (r *Recent[S]) countMessage(message *shoalpb.Message) {
	r.last, r.bytes = message, r.bytes+body.ContentBytes(message)+recentMessageBytes
	if message.Retain && !r.HasTopic(message.Topic) {
		r.topics[strings.Clone(message.Topic)] = struct{}{}
	}
}

// HasTopic reports whether a retained message of a topic may be kept.
func (r *Recent[S]) HasTopic(name string) bool {
	_, ok := r.topics[name]
	return ok
}

// Remove forgets the deliveries to s.
func (r *Recent[S]) Remove(s S) {
	if delete(r.bySession, s); len(r.bySession) == 0 {
		*r = Recent[S]{}
	}
}

// Bytes returns about how much memory is taken.
func (r *Recent[S]) Bytes() int { return r.bytes }

// After returns what s has missed if it has only got so many values. That begins with a value. Values may be left out if a
// newer one of their topic follows. If others are gone, it returns false. The list is read only.
func (r *Recent[S]) After(s S, values uint64) (missed []Delivery, complete bool) {
	list := r.bySession[s]
	if list == nil || list.forgotten > values {
		return nil, false
	}
	first, _ := slices.BinarySearchFunc(list.items, values+1, func(x Delivery, n uint64) int { return cmp.Compare(x.Values, n) })
	return list.items[first:], true
}

// Trim must end each log entry. It looks at all items, so it waits until they have doubled, or some may be old. Nothing ages
// before resumedAt, or while the process of its connection is paused. memory is what the shard has for messages.
func (r *Recent[S]) Trim(now, resumedAt uint64, memory int, isPaused func(S) bool) {
	if r.bytes <= minRecentBytes || r.bytes <= r.trimBytes && now < r.trimMs {
		return
	}
	for s, list := range r.bySession {
		if isPaused(s) {
			list.pausedMs = now
		}
		since := max(list.pausedMs, resumedAt)
		old, _ := slices.BinarySearchFunc(list.items, now, func(x Delivery, now uint64) int { return cmp.Compare(max(x.AtMs, since)+recentMs, now) })
		list.forget(old)
	}
	limit := min(max(memory/2, leastRecentLimit), mostRecentLimit)
	if r.recount(); r.bytes > limit*3/4 {
		for _, list := range r.bySession {
			list.keepNewest()
		}
		r.recount()
	}
	// The longest lists pay, so that a flood for some clients costs the others nothing.
	for r.bytes > limit*3/4 {
		longest := 0
		for _, list := range r.bySession {
			longest = max(longest, list.bytes())
		}
		for _, list := range r.bySession {
			list.forget(list.beyond(longest / 2))
		}
		r.recount()
	}
	r.trimBytes, r.trimMs = min(2*r.bytes, limit), now+recentMs/2
}

// recount computes bytes and topics anew, and removes empty lists.
func (r *Recent[S]) recount() {
	seen := map[*shoalpb.Message]bool{}
	r.bytes, r.topics, r.last = 0, map[string]struct{}{}, nil
	for s, list := range r.bySession {
		if len(list.items) == 0 {
			delete(r.bySession, s)
		}
		r.bytes += len(list.items) * recentItemBytes
		for i := range list.items {
			if message := list.items[i].Message; !seen[message] {
				seen[message] = true
				r.countMessage(message)
			}
		}
	}
}

// forget removes the first n items.
func (l *recentList) forget(n int) {
	if n == 0 {
		return
	}
	l.forgotten = max(l.forgotten, l.items[n-1].Values)
	l.items = slices.Clone(l.items[n:])
}

// bytes returns the size of the list as if no other one had its messages.
func (l *recentList) bytes() (sum int) {
	for i := range l.items {
		sum += l.items[i].bytes()
	}
	return sum
}

func (x *Delivery) bytes() int { return recentItemBytes + body.ContentBytes(x.Message) }

// beyond returns how many of the oldest items make the list larger than most bytes.
func (l *recentList) beyond(most int) int {
	for i := range slices.Backward(l.items) {
		if most -= l.items[i].bytes(); most < 0 {
			return i + 1
		}
	}
	return 0
}

// keepNewest leaves of each topic its newest value, and the newest message after that.
func (l *recentList) keepNewest() {
	newest := map[string]*shoalpb.Message{}
	var kept []Delivery
	for _, x := range slices.Backward(l.items) {
		if later := newest[x.Message.Topic]; later == nil || later == x.Message || x.IsValue && !later.Retain {
			newest[x.Message.Topic], kept = x.Message, append(kept, x)
		}
	}
	slices.Reverse(kept)
	l.items = kept
}
