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
	// shards has what is under way to each shard that the connection has used.
	//
	// Invariant: it is sorted by group, and has each group once.
	shards []shard
	// outbox has the QoS 2 messages of a durable session that some target may still lack. It is nil until the first one.
	//
	// Invariant: each such message is also in the list Outbox of every shard to which it takes that path.
	outbox *outbox
	// forwards counts the messages that may have entered a stream to another node.
	//
	// Invariant: while it, Facts.Direct and Facts.Shortcuts stay the same, the connection has put nothing into such a
	// stream. So a position that was noted in the stream still lies behind all of its messages.
	forwards uint32
	// isMixed says that the connection has had a QoS 0 message, or a retained one that took a log in place of a feed.
	//
	// Invariant: while it is false, no feed has QoS 0 of the connection, and no plan has AwaitFeed. It is never reset.
	isMixed bool
}

// shard is what a connection has under way to one shard.
type shard struct {
	// lists has the topics of the unanswered messages, indexed by their Path: Log, Follow, Outbox and FeedLater. There is
	// no list for Feed, because a feed does not answer each message.
	//
	// Invariant: each message is in one list from Start until Arrived or Completed.
	lists []topics
	// feedPosition is the place in the feed that AwaitFeed waits for. It is 0 once the leader has passed that place.
	//
	// Invariant: if feedEpoch is Facts.Direct + 1, all QoS 0 messages of the connection lie before that place. If
	// feedHasAcked is false, so do its messages of QoS 1 and 2. Otherwise a wait must first take a new place.
	feedPosition uint64
	// feedEpoch is Facts.Direct + 1 at the time when feedPosition was taken. A planned QoS 0 message on Feed sets it to 0.
	feedEpoch uint32
	group     uint32
	// feedHasAcked says that a message of QoS 1 or 2 may have taken the feed since feedPosition was taken.
	feedHasAcked bool
	// hasRetained says that a retained message has taken the log in place of the feed.
	//
	// Invariant: it stays set while Log or Outbox has a message. Meanwhile no message of QoS 1 or 2 takes the feed, where it
	// would overtake the retained one.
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

// IsInLog reports whether a message is on its way into the log of any shard, so that a direct one could overtake it.
func (u *Tracker) IsInLog() bool {
	return slices.ContainsFunc(u.shards, func(s shard) bool { return len(s.on(Log))+len(s.on(Follow)) > 0 })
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
