package link

import (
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
	mu      sync.Mutex
	byGroup map[uint32]*groupQueue // guarded by mu
}

// groupQueue has a link's publishes to one group.
type groupQueue struct {
	commands outbound.CommandQueue // guarded by the group's source

	// The lock of groupQueues guards these lists of hashed topics. logged has the unanswered messages that go
	// through the group's log. bypassing has the QoS 2 messages that will bypass it when the publisher's shard
	// has answered.
	logged, bypassing []uint64
}

// to returns the queue of publishes to a group.
func (x *groupQueues) to(group uint32) *groupQueue {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.get(group)
}

// get is to for a caller that holds mu.
func (x *groupQueues) get(group uint32) *groupQueue {
	q := x.byGroup[group]
	if q == nil {
		if x.byGroup == nil {
			x.byGroup = make(map[uint32]*groupQueue, 2)
		}
		q = &groupQueue{}
		x.byGroup[group] = q
	}
	return q
}

// topicMark is one entry of groupQueue.logged or groupQueue.bypassing.
type topicMark struct {
	mu   *sync.Mutex // guards list
	list *[]uint64
	hash uint64
}

var topicSeed = maphash.MakeSeed()

// mark records that a message of a topic is on its way to a group. bypass says that it will not go through
// the group's log.
func (x *groupQueues) mark(group uint32, topic string, bypass bool) topicMark {
	hash := maphash.String(topicSeed, topic)
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.get(group)
	list := &q.logged
	if bypass {
		list = &q.bypassing
	}
	*list = append(*list, hash)
	return topicMark{&x.mu, list, hash}
}

// clear removes the entry. It must be called once.
func (m *topicMark) clear() {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.Index(*m.list, m.hash) // usually the first
	*m.list = slices.Delete(*m.list, i, i+1)
}

// hasLogged reports whether an earlier message of a topic may still be on its way through the group's log.
func (x *groupQueues) hasLogged(group uint32, topic string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.byGroup[group]
	return q != nil && len(q.logged) > 0 && slices.Contains(q.logged, maphash.String(topicSeed, topic))
}

// hasBypassing reports whether an earlier QoS 2 message of a topic has yet to bypass the group's log.
func (x *groupQueues) hasBypassing(group uint32, topic string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.byGroup[group]
	return q != nil && len(q.bypassing) > 0 && slices.Contains(q.bypassing, maphash.String(topicSeed, topic))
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
		if s.QoS > 0 || !l.pub.queues.hasLogged(s.Group, topic) && !anyMember(t, func(group uint32) bool { return group == s.Group }) {
			continue
		}
		if &t.Shards[0] == &shared[0] {
			t = &directory.Targets{Shards: slices.Clone(shared), Nodes: t.Nodes, Shares: t.Shares}
		}
		t.Shards[i].QoS = 1
	}
	return t
}
