package order

import (
	"hash/maphash"
	"math"
	"slices"
	"sort"

	"github.com/shoalmq/shoal/cluster/directory"
)

// Tracker knows which messages a connection has under way to subscribers, and on which paths. The zero value is empty, and
// has no memory of its own. Its holder must serialise all calls.
type Tracker struct {
	shards []shard // in the order of their groups
	outbox *outbox // nil until the first DurableQoS2
	// forwards rises with each message that may have entered a stream to another node.
	forwards uint32
	// isMixed: the connection has had a QoS 0 message, or a retained one that has left a feed. Until then it needs no AwaitFeed.
	isMixed bool
}

// shard is what a connection has under way to one shard.
type shard struct {
	// lists has the unanswered messages by their Path, up to FeedLater. A feed gives no answer for each message.
	lists []topics
	// feedPosition is a place in the feed behind the connection's messages, or 0 if the leader has passed them on. It holds
	// for the QoS 0 messages if feedEpoch is Facts.Direct + 1, and for the others unless feedHasAcked is set.
	feedPosition uint64
	feedEpoch    uint32
	group        uint32
	feedHasAcked bool
	// hasRetained: a retained message has taken the log in place of the feed, and Log and Outbox have not been empty since.
	hasRetained bool
}

// presentEnd is a position that Tracker.Position will replace by the end of its stream.
const presentEnd = math.MaxUint64

// topics has the hashed topic of each message. Two topics with the same hash only wait for each other.
type topics []uint64

var topicSeed = maphash.MakeSeed()

func hashTopic(topic string) uint64 { return maphash.String(topicSeed, topic) }

func (l topics) has(topic uint64) bool { return slices.Contains(l, topic) }

func (l *topics) remove(topic uint64) {
	i := slices.Index(*l, topic) // usually the first
	*l = slices.Delete(*l, i, i+1)
}

// shard returns the state of a group. The pointer is valid until the next call.
func (u *Tracker) shard(group uint32) *shard {
	i := sort.Search(len(u.shards), func(i int) bool { return u.shards[i].group >= group })
	if i == len(u.shards) || u.shards[i].group != group {
		u.shards = slices.Insert(u.shards, i, shard{group: group})
	}
	return &u.shards[i]
}

func (s *shard) on(path Path) topics {
	if int(path) >= len(s.lists) {
		return nil
	}
	return s.lists[path]
}

func (s *shard) add(path Path, topic uint64) {
	if missing := int(path) + 1 - len(s.lists); missing > 0 {
		s.lists = append(s.lists, make([]topics, missing)...)
	}
	s.lists[path] = append(s.lists[path], topic)
}

// Start records that a message takes the paths of p. The holder has to call Arrived for each shard with Log, Follow or
// FeedLater, and Completed for a DurableQoS2.
func (u *Tracker) Start(p *Plan, t *directory.Targets) {
	if p.kind == DurableQoS2 {
		u.startExchange(p, t)
	}
	for i, path := range p.Shards {
		if path != Feed {
			u.shard(t.Shards[i].Group).add(path, p.topic)
		} else if p.kind == QoS0 {
			u.shard(t.Shards[i].Group).feedEpoch = 0
		}
	}
	if p.kind == QoS0 && !p.isReliable || slices.Contains(p.Nodes, Forward) || slices.Contains(p.Nodes, ForwardOnce) {
		u.forwards++
	}
}

// Arrived records that a shard has answered a message on Log or Follow, or that one on FeedLater has entered the feed or never
// will.
func (u *Tracker) Arrived(r Ticket) { u.shard(r.group).lists[r.path].remove(r.topic) }

// HasFollowers reports whether a message is on Follow to any shard.
func (u *Tracker) HasFollowers() bool {
	return slices.ContainsFunc(u.shards, func(s shard) bool { return len(s.on(Follow)) > 0 })
}

// Position returns the place in its stream that an AwaitFeed or AwaitForward waits for. end is the present end of that stream.
// The place stays the same when the wait is checked again, or other connections could prolong it for ever.
func (u *Tracker) Position(w Wait, t *directory.Targets, end uint64) uint64 {
	position := u.position(w, t)
	if *position == presentEnd {
		*position = end
	}
	return *position
}

// Passed records that an AwaitFeed or AwaitForward is over.
func (u *Tracker) Passed(w Wait, t *directory.Targets) { *u.position(w, t) = 0 }

func (u *Tracker) position(w Wait, t *directory.Targets) *uint64 {
	if w.Reason == AwaitForward {
		return &u.outbox.stream(t.Nodes[w.Target].Node).position
	}
	return &u.shard(uint32(w.Target)).feedPosition
}
