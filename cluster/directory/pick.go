package directory

import (
	"slices"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ShareTargets is a Shared Subscription that matches a Topic Name, and the shards and
// processes with its members. A message goes to one of the candidates (MQTT 5 §4.8.2).
type ShareTargets struct {
	// Share is the whole filter, "$share/{ShareName}/{filter}".
	Share string
	// Candidates have the same order on all nodes.
	Candidates []ShareCandidate
	// Turns are shared by all copies of this value.
	Turns *Turns
}

// ShareCandidate is a shard (Group) or a process (Node, Boot) with members of a
// Shared Subscription.
type ShareCandidate struct {
	Source
	// QoS is the highest one that a member was granted.
	QoS uint8
	// IsBarred: the access rules deny the Shared Subscription to all members of a shard that could take a message. If they deny it
	// only to some, these count in Members alone.
	IsBarred bool
	// Members is the number of members. Attached is how many members of a shard are
	// connected; members of a process always are, so it is not used there.
	Members, Attached uint32
	// Behind is how many connected members have no room for more messages.
	Behind uint32
	// Seats names the connected members; of a shard without any, those that store messages. It is empty if they are too
	// many, or if they have not changed since the cluster had a format without seats.
	Seats topic.Seats
	// AtMostOnce is how many connected members have QoS 0. They are never behind.
	AtMostOnce uint32
}

// CandidateOf returns the candidate for the route of a shard. If the shard is barred, the route has added Attached+1 to Behind.
func CandidateOf(source Source, r *shoalpb.RouteChange) ShareCandidate {
	return memberCount{uint8(r.Qos), r.Members, r.Attached, r.Behind, topic.Seats(r.Seats), r.AtMostOnce}.candidate(source)
}

func (n memberCount) candidate(source Source) ShareCandidate {
	c := ShareCandidate{Source: source, QoS: n.qos, Members: n.members, Attached: n.attached, Behind: n.behind, Seats: n.seats, AtMostOnce: n.atMostOnce}
	if c.IsBarred = c.Node == "" && c.Behind > c.Attached; c.IsBarred {
		c.Behind -= c.Attached + 1
	}
	return c
}

// Connected returns the number of connected members.
func (c *ShareCandidate) Connected() uint32 {
	if c.Node != "" {
		return c.Members
	}
	return c.Attached
}

// Ready returns the number of connected members that are not behind.
func (c *ShareCandidate) Ready() uint32 { return c.Connected() - min(c.Behind, c.Connected()) }

// Storing returns the number of members whose messages are kept on disk.
func (c *ShareCandidate) Storing() uint32 {
	if c.Node != "" || c.QoS == 0 {
		return 0 // a member with QoS 0 stores nothing while it is away
	}
	return c.Members
}

// Turns count this node's turns among the candidates of a Shared Subscription, one counter
// for each QoS. They are not part of the replicated state: each publishing node
// counts for itself.
type Turns [3]atomic.Uint64

// precedences are the classes of members, the preferred one first. Each function returns
// how many members of the class a candidate has. Connected members that are not behind come first. Without any
// the message has to wait, and with QoS 1 and 2 it does so in a shard, which stores it.
var precedences = [...]func(*ShareCandidate) uint32{(*ShareCandidate).Ready, durableAttached, (*ShareCandidate).Storing, (*ShareCandidate).Connected}

// precedence returns the first precedence in which any candidate has members for a message
// of a QoS; ok is false if there is none.
func (s *ShareTargets) precedence(qos uint8) (of int, ok bool) {
	for of := range precedences {
		if qos == 0 && of > 0 && of < len(precedences)-1 {
			continue
		}
		for i := range s.Candidates {
			if precedences[of](&s.Candidates[i]) > 0 {
				return of, true
			}
		}
	}
	return 0, false
}

// Preferred returns s without the barred candidates, unless no other can take a message of a QoS. Each pick begins with it.
func (s *ShareTargets) Preferred(qos uint8) *ShareTargets {
	isBarred := func(c ShareCandidate) bool { return c.IsBarred }
	if !slices.ContainsFunc(s.Candidates, isBarred) {
		return s
	}
	others := *s
	others.Candidates = slices.DeleteFunc(slices.Clone(s.Candidates), isBarred)
	if _, ok := others.precedence(qos); !ok {
		return s
	}
	return &others
}

// Pick chooses the candidate for a message that is published with a QoS. The same number
// gives the same candidate as long as the members stay the same. The result is nil if
// nobody can take the message. Each member of the best precedence has the same chance.
// member, below Members, is the index of the chosen one among the candidate's members.
func (s *ShareTargets) Pick(qos uint8, number uint64) (c *ShareCandidate, member uint64) {
	s = s.Preferred(qos)
	of, ok := s.precedence(qos)
	if !ok {
		return nil, 0
	}
	return s.memberAt(of, number)
}

// PickNext chooses like Pick, but in turns: of as many messages as there are members, each
// member gets one.
func (s *ShareTargets) PickNext(qos uint8) (c *ShareCandidate, member uint64) {
	s = s.Preferred(qos)
	of, ok := s.precedence(qos)
	if !ok {
		return nil, 0
	}
	return s.memberAt(of, s.Turns[qos].Add(1))
}

// PickKeyed chooses the candidate of the member with the highest topic.Affinity to hash, nil if nobody can take the
// message. Connected members come first, whether they are behind or not.
func (s *ShareTargets) PickKeyed(qos uint8, hash uint64) *ShareCandidate {
	s = s.Preferred(qos)
	c := s.highestAffinity(hash, (*ShareCandidate).Connected)
	if c == nil && qos > 0 {
		c = s.highestAffinity(hash, (*ShareCandidate).Storing)
	}
	return c
}

func (s *ShareTargets) highestAffinity(hash uint64, members func(*ShareCandidate) uint32) (best *ShareCandidate) {
	var highest uint64
	for i := range s.Candidates {
		c := &s.Candidates[i]
		if members(c) == 0 {
			continue
		}
		var a uint64
		if c.Seats == "" {
			a = topic.AffinityOfMany(hash, topic.Key(c.Node)+c.Group, members(c))
		}
		for seat := range c.Seats.Len() {
			member, _ := c.Seats.At(seat)
			a = max(a, topic.Affinity(hash, member))
		}
		if best == nil || a > highest {
			best, highest = c, a
		}
	}
	return best
}

// Takers returns a copy of s with only the members that may get a stored message: those with QoS 1 or 2.
func (s ShareTargets) Takers() ShareTargets {
	takers := ShareTargets{Share: s.Share, Turns: s.Turns}
	for _, c := range s.Candidates {
		c.Members, c.Attached, c.AtMostOnce = c.Members-min(c.Members, c.AtMostOnce), c.Attached-min(c.Attached, c.AtMostOnce), 0
		if c.QoS > 0 && c.Members > 0 {
			takers.Candidates = append(takers.Candidates, c)
		}
	}
	return takers
}

// IsAlone reports whether the Shared Subscription has at most one member, so that there is nothing to choose.
func (s ShareTargets) IsAlone() bool {
	return len(s.Candidates) == 0 || len(s.Candidates) == 1 && s.Candidates[0].Members <= 1
}

// Leave subtracts one connected member from a shard's count.
func (s *ShareTargets) Leave(group uint32) {
	for i := range s.Candidates {
		if c := &s.Candidates[i]; c.Node == "" && c.Group == group {
			c.Members -= min(c.Members, 1)
			c.Attached -= min(c.Attached, 1)
		}
	}
}

// memberAt returns the candidate and member that a number selects within a precedence. The
// precedence must have members.
func (s *ShareTargets) memberAt(of int, number uint64) (c *ShareCandidate, member uint64) {
	weight, total := precedences[of], uint64(0)
	for i := range s.Candidates {
		total += uint64(weight(&s.Candidates[i]))
	}
	member = number % total
	for i := range s.Candidates {
		c = &s.Candidates[i]
		w := uint64(weight(c))
		if member < w {
			break
		}
		member -= w
	}
	return c, member
}

func durableAttached(c *ShareCandidate) uint32 {
	if c.Node != "" {
		return 0
	}
	return c.Attached
}
