package shard

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// recentValues has the retained messages that connected clients were lately sent with QoS 0, and the later messages of
// their topics. A leader sends them again if a node has missed some: in an election, a pause, or when a link broke.
//
// Every replica fills it while it applies entries. It is in memory only and may differ between replicas, so the
// replicated state must not depend on it.
type recentValues struct {
	bySession map[*session]*recentList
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
	items []recentItem
	// forgotten is the number of the last value that is gone although no newer message of its topic has replaced it.
	forgotten uint64
	// pausedMs is when the connection's process was last seen fenced. Items age from then on.
	pausedMs uint64
}

// recentItem has what differs between the Volatiles of one connection.
type recentItem struct {
	message                  *shoalpb.Message
	identifiers              []uint32
	values, after, atMs      uint64
	isValue, retain, ordered bool
}

const (
	// Up to minRecentBytes nothing is forgotten. Beyond, a delivery is kept for recentMs: by then its node has either got
	// it, or is fenced. Half of Config.RestoreBytes limits all of them, within leastRecentLimit and mostRecentLimit.
	minRecentBytes   = 256 << 10
	recentMs         = 20_000
	leastRecentLimit = 8 << 20
	mostRecentLimit  = 64 << 20

	recentItemBytes    = 64
	recentMessageBytes = 256 // besides its contents, with its place in topics
)

func (r *recentValues) add(s *session, v *Volatile, now uint64) {
	list := r.bySession[s]
	if list == nil {
		if r.bySession == nil {
			r.bySession, r.topics = map[*session]*recentList{}, map[string]struct{}{}
		}
		list = &recentList{forgotten: v.Values - uint64(boolToInt(v.IsValue))}
		r.bySession[s] = list
	}
	list.items = append(list.items, recentItem{v.Message, v.Identifiers, v.Values, v.After, now, v.IsValue, v.Retain, v.Ordered})
	if r.bytes += recentItemBytes; v.Message != r.last {
		r.countMessage(v.Message)
	}
}

func (r *recentValues) countMessage(message *shoalpb.Message) {
	r.last, r.bytes = message, r.bytes+body.ContentBytes(message)+recentMessageBytes
	if message.Retain && !r.hasTopic(message.Topic) {
		r.topics[strings.Clone(message.Topic)] = struct{}{}
	}
}

func (r *recentValues) hasTopic(name string) bool {
	_, ok := r.topics[name]
	return ok
}

func (r *recentValues) remove(s *session) {
	if delete(r.bySession, s); len(r.bySession) == 0 {
		*r = recentValues{}
	}
}

// trimRecent ends each entry. It looks at all items, so it waits until they have doubled, or some may be old.
func (m *machine) trimRecent() {
	r, now := &m.recent, m.now.Clock
	if r.bytes <= minRecentBytes || r.bytes <= r.trimBytes && now < r.trimMs {
		return
	}
	for s, list := range r.bySession {
		if s.isKept() {
			list.pausedMs = now
		}
		since := max(list.pausedMs, m.resumedAt)
		old, _ := slices.BinarySearchFunc(list.items, now, func(x recentItem, now uint64) int { return cmp.Compare(max(x.atMs, since)+recentMs, now) })
		list.forget(old)
	}
	limit := min(max(m.cfg.RestoreBytes/2, leastRecentLimit), mostRecentLimit)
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
func (r *recentValues) recount() {
	seen := map[*shoalpb.Message]bool{}
	r.bytes, r.topics, r.last = 0, map[string]struct{}{}, nil
	for s, list := range r.bySession {
		if len(list.items) == 0 {
			delete(r.bySession, s)
		}
		r.bytes += len(list.items) * recentItemBytes
		for i := range list.items {
			if message := list.items[i].message; !seen[message] {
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
	l.forgotten = max(l.forgotten, l.items[n-1].values)
	l.items = slices.Clone(l.items[n:])
}

// bytes returns the size of the list as if no other one had its messages.
func (l *recentList) bytes() (sum int) {
	for i := range l.items {
		sum += l.items[i].bytes()
	}
	return sum
}

func (x *recentItem) bytes() int { return recentItemBytes + body.ContentBytes(x.message) }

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
	var kept []recentItem
	for _, x := range slices.Backward(l.items) {
		if later := newest[x.message.Topic]; later == nil || later == x.message || x.isValue && !later.Retain {
			newest[x.message.Topic], kept = x.message, append(kept, x)
		}
	}
	slices.Reverse(kept)
	l.items = kept
}

// connected returns the session of a connection, even while its process is fenced; nil if it has none.
func (m *machine) connected(client string, conn uint64) *session {
	if s := m.sessions.byClient[client]; s != nil && s.owner != nil && s.conn == conn {
		return s
	}
	return nil
}

// Values returns how many retained messages a connection was sent with QoS 0: see Volatile.Values.
func (m *machine) Values(client string, conn uint64) uint64 {
	if s := m.connected(client, conn); s != nil {
		return s.values()
	}
	return 0
}

// ValuesAfter visits the deliveries that a connection has missed if it has only got so many values, as they are at the
// time now. They begin with a value. Values may be left out if a newer one of their topic follows. If others are gone,
// ValuesAfter visits nothing, and returns false.
func (m *machine) ValuesAfter(client string, conn, values, now uint64, yield func(Volatile) bool) (complete bool) {
	s := m.connected(client, conn)
	if s == nil || s.values() <= values {
		return true
	}
	list := m.recent.bySession[s]
	if list == nil || list.forgotten > values {
		return false
	}
	first, _ := slices.BinarySearchFunc(list.items, values+1, func(x recentItem, n uint64) int { return cmp.Compare(x.values, n) })
	for _, x := range list.items[first:] {
		message := x.message
		if waited := now - min(now, x.atMs); message.ExpiryMs != nil && waited >= 1000 { // [MQTT-3.3.2-6]
			message = shoalpb.Clone(message)
			message.ExpiryMs = new(*message.ExpiryMs - min(*message.ExpiryMs, waited))
		}
		if !yield(Volatile{
			Client: s.client, Conn: conn, Node: s.owner.node, Boot: s.owner.boot, Identifiers: x.identifiers, After: x.after, Retain: x.retain,
			Values: x.values, AtMs: x.atMs, IsValue: x.isValue, Ordered: x.ordered, Message: message,
		}) {
			break
		}
	}
	return true
}
