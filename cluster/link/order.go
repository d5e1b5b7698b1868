package link

import (
	"cmp"
	"hash/maphash"
	"slices"
	"sync"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/outbound"
)

// A message reaches a shard on one of two paths: through its log, or bypassing the log if the shard has
// only QoS 0 subscriptions for it. The paths are not ordered. This file keeps the messages of a topic in
// order when they change from one path to the other.

// groupQueues has a link's queue of publishes to each group. The zero value is empty. Safe for concurrent
// use.
type groupQueues struct {
	mu sync.Mutex
	// sorted is in the order of the groups, and guarded by mu. Most links have one or two queues, for
	// which a map would take ten times the memory.
	sorted []*groupQueue
}

// groupQueue has a link's publishes to one group.
type groupQueue struct {
	commands outbound.CommandQueue // guarded by the group's source

	// The lock of groupQueues guards these lists of hashed topics. logged has the unanswered messages that go
	// through the group's log, and relayed the QoS 2 messages that get there through an outbox. bypassing has
	// those that will bypass the log when the publisher's shard has answered. followers is logged for QoS 0.
	logged, relayed, bypassing, followers []uint64
	// hasRetained, under the same lock: a retained message has taken the log in place of the feed, and logged and relayed
	// have not been empty since.
	hasRetained bool

	// Owned by the goroutine that routes. feedPosition, if not 0, is where the feed was when Link.bypasses had the
	// value bypasses. Since then, QoS 0 messages from Follow (bypassed) or others (downgraded) have taken the feed.
	bypasses             uint32
	feedPosition         uint64
	bypassed, downgraded bool

	group uint32 // immutable
}

// path names a list of groupQueue.
type path uint8

const (
	pathLogged path = iota
	pathRelayed
	pathBypassing
	pathFollowers
)

// to returns the queue of publishes to a group.
func (x *groupQueues) to(group uint32) *groupQueue {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.get(group)
}

// void takes back what is on its way: see outbound.Streams.Continue.
func (x *groupQueues) void() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, q := range x.sorted {
		q.commands.Void()
	}
}

// wasPaced reports whether the last publish to a group came after a pause.
func (x *groupQueues) wasPaced(group uint32) bool { return x.to(group).commands.WasPaced() }

// get is to for a caller that holds mu.
func (x *groupQueues) get(group uint32) *groupQueue {
	q, i := x.find(group)
	if q == nil {
		q = &groupQueue{group: group}
		x.sorted = slices.Insert(x.sorted, i, q)
	}
	return q
}

// find returns the queue of a group, nil for none, and its place in sorted. The caller holds mu.
func (x *groupQueues) find(group uint32) (*groupQueue, int) {
	i, ok := slices.BinarySearchFunc(x.sorted, group, func(q *groupQueue, group uint32) int { return cmp.Compare(q.group, group) })
	if !ok {
		return nil, i
	}
	return x.sorted[i], i
}

// topicMark is one entry in a list of groupQueue.
type topicMark struct {
	mu   *sync.Mutex // guards list
	list *[]uint64
	hash uint64
}

var topicSeed = maphash.MakeSeed()

// mark records that a message of a topic is on its way to a group.
func (x *groupQueues) mark(group uint32, topic string, by path) topicMark {
	hash := maphash.String(topicSeed, topic)
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.get(group)
	list := [...]*[]uint64{&q.logged, &q.relayed, &q.bypassing, &q.followers}[by]
	*list = append(*list, hash)
	return topicMark{&x.mu, list, hash}
}

// clear removes the entry, and reports whether it was the last one. It must be called once.
func (m *topicMark) clear() (last bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.Index(*m.list, m.hash) // usually the first
	*m.list = slices.Delete(*m.list, i, i+1)
	return len(*m.list) == 0
}

func hasTopic(list []uint64, topic string) bool {
	return len(list) > 0 && slices.Contains(list, maphash.String(topicSeed, topic))
}

// bypass reports whether a message of QoS 1 or 2 may bypass the group's log: no earlier message of its topic, and
// none that would have taken the feed itself, may still be on its way through it.
func (x *groupQueues) bypass(group uint32, topic string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.get(group)
	q.hasRetained = q.hasRetained && len(q.logged)+len(q.relayed) > 0
	may := !q.hasRetained && len(q.followers) == 0 && !hasTopic(q.logged, topic) && !hasTopic(q.relayed, topic)
	q.downgraded = q.downgraded || may
	return may
}

// noteRetained is called before a retained message takes the group's log in place of the feed. It reports whether
// earlier QoS 2 messages have yet to enter the feed.
func (x *groupQueues) noteRetained(group uint32) (hasBypassing bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.get(group)
	q.hasRetained = true
	return len(q.bypassing) > 0
}

// hasDirect reports whether a message of a topic may still be on its way from this process to the group's log.
func (x *groupQueues) hasDirect(group uint32, topic string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	q, _ := x.find(group)
	return q != nil && (hasTopic(q.logged, topic) || hasTopic(q.followers, topic))
}

// hasRelayed reports whether a QoS 2 message of a topic may still be in the outbox.
func (x *groupQueues) hasRelayed(topic string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return hasTopic(x.get(anyTarget).relayed, topic)
}

// hasAnyRelayed is hasRelayed for any topic.
func (x *groupQueues) hasAnyRelayed() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.get(anyTarget).relayed) > 0
}

// count returns how many messages are on their way from this process to the group's log.
func (x *groupQueues) count(group uint32) (logged, followers int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.get(group)
	return len(q.logged), len(q.followers)
}

// follow reports whether a QoS 0 message must go through the group's log.
func (x *groupQueues) follow(group uint32) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.get(group)
	must := len(q.logged)+len(q.followers) > 0
	q.bypassed = q.bypassed || !must
	return must
}

// hasFollowers reports whether QoS 0 messages are on their way through any log.
func (x *groupQueues) hasFollowers() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, q := range x.sorted {
		if len(q.followers) > 0 {
			return true
		}
	}
	return false
}

// hasBypassing reports whether an earlier QoS 2 message of a topic has yet to bypass the group's log.
func (x *groupQueues) hasBypassing(group uint32, topic string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	q, _ := x.find(group)
	return q != nil && hasTopic(q.bypassing, topic)
}

// overtakes reports whether p may go through the log of a shard while an earlier message of its topic is
// bypassing that log. That happens when the shard has just got its first subscriber with QoS 1 or 2.
func (l *Link) overtakes(t *directory.Targets, p *publish) bool {
	earlier := func(group uint32) bool { // in the order in which a message passes both
		return p.received && l.pub.queues.hasBypassing(group, p.m.Topic) || l.proc.Feed(group).HasEarlier(p.m)
	}
	for _, s := range t.Shards {
		if s.QoS > 0 && earlier(s.Group) {
			return true
		}
	}
	return anyMember(t, earlier)
}

// anyMember reports whether match holds for a shard in t that has a member of a Shared Subscription with
// QoS 1 or 2.
func anyMember(t *directory.Targets, match func(group uint32) bool) bool {
	for i := range t.Shares {
		for k := range t.Shares[i].Candidates {
			if c := &t.Shares[i].Candidates[k]; c.Node == "" && c.QoS > 0 && match(c.Group) {
				return true
			}
		}
	}
	return false
}

// keepOrder returns t, but with QoS 1 for shards whose log the message must not bypass although they have
// only QoS 0 subscriptions for it. There are two reasons. Earlier messages of the topic may still be on
// their way through the log, because the last subscriber with a higher QoS has just gone. Or a member with
// a higher QoS may be picked there for the next message.
func (l *Link) keepOrder(t *directory.Targets, topic string) *directory.Targets {
	shared := t.Shards
	for i, s := range shared {
		if s.QoS > 0 || l.pub.queues.bypass(s.Group, topic) && !anyMember(t, func(group uint32) bool { return group == s.Group }) {
			continue
		}
		if &t.Shards[0] == &shared[0] {
			t = &directory.Targets{Shards: slices.Clone(shared), Nodes: t.Nodes, Shares: t.Shares}
		}
		t.Shards[i].QoS = 1
	}
	return t
}
