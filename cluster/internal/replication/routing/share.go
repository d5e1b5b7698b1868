package routing

import (
	"math/rand/v2"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// For each Shared Subscription that matches, the publishing node picks one target for a
// message: a shard with durable members or a node with transient ones. The target then picks
// the member. Targets take turns, one turn for each of their members, unless the strategy says
// otherwise.

// ShareStrategies are the values of Config.SharedStrategy, the default first.
var ShareStrategies = []string{"round-robin", "random", "sticky", "hash", "local"}

// nonZeroHint turns any number into a hint. A hint of 0 would mean none.
func nonZeroHint(number uint64) uint64 { return max(number, 1) }

func addPick(t *directory.Targets, c *directory.ShareCandidate, p *shoalpb.Pick) {
	if c.Node == "" {
		i := slices.IndexFunc(t.Shards, func(s directory.ShardTarget) bool { return s.Group == c.Group })
		if i < 0 {
			i = len(t.Shards)
			t.Shards = append(t.Shards, directory.ShardTarget{Group: c.Group})
		}
		s := &t.Shards[i]
		s.QoS, s.Picks = max(s.QoS, c.QoS), append(s.Picks, p)
		return
	}
	i := slices.IndexFunc(t.Nodes, func(n directory.NodeTarget) bool { return n.Node == c.Node && n.Boot == c.Boot })
	if i < 0 {
		i = len(t.Nodes)
		t.Nodes = append(t.Nodes, directory.NodeTarget{Node: c.Node, Boot: c.Boot})
	}
	node := &t.Nodes[i]
	node.QoS, node.Picks = max(node.QoS, c.QoS), append(node.Picks, p)
}

// TargetPicks returns all picks of t, each with its target.
func TargetPicks(t *directory.Targets) (picks []*shoalpb.TargetPick) {
	for _, s := range t.Shards {
		for _, p := range s.Picks {
			picks = append(picks, &shoalpb.TargetPick{Target: &shoalpb.Target{Group: s.Group}, Pick: p})
		}
	}
	for _, n := range t.Nodes {
		for _, p := range n.Picks {
			picks = append(picks, &shoalpb.TargetPick{Target: &shoalpb.Target{Node: n.Node, Boot: n.Boot}, Pick: p})
		}
	}
	return picks
}

// PicksOf has the picks for a list of messages, in the order of the list.
type PicksOf []*shoalpb.MessagePick

// At returns the picks of the message at index. Call it with ascending indexes.
func (all *PicksOf) At(index int) (picks []*shoalpb.Pick) {
	for len(*all) > 0 && int((*all)[0].Index) <= index {
		if p := (*all)[0]; int(p.Index) == index && p.Pick != nil {
			picks = append(picks, p.Pick)
		}
		*all = (*all)[1:]
	}
	return picks
}

// AppendPicks adds the picks of the message at index.
func AppendPicks(all []*shoalpb.MessagePick, index int, picks []*shoalpb.Pick) []*shoalpb.MessagePick {
	for _, p := range picks {
		all = append(all, &shoalpb.MessagePick{Index: uint32(index), Pick: p})
	}
	return all
}

// Pick chooses one target of a Shared Subscription for m, nil if there is none. hint selects
// the member; 0 lets the members take turns.
func (v *View) Pick(s *directory.ShareTargets, m *shoalpb.Message) (c *directory.ShareCandidate, hint uint64) {
	qos := uint8(m.Qos)
	var member uint64
	switch v.strategy {
	case "random":
		c, _ = s.Pick(qos, rand.Uint64())
		return c, nonZeroHint(rand.Uint64())
	case "sticky", "hash":
		hint = v.KeyOf(m)
		return s.PickKeyed(qos, hint), hint
	case "local":
		c, member = v.pickLocal(s, qos)
	default:
		c, member = s.PickNext(qos)
	}
	// A shard takes turns only for messages in its log, and QoS 0 does not go through the log.
	switch {
	case c == nil || c.Node != "" || min(qos, c.QoS) > 0:
	case c.Behind > 0 || v.strategy == "local" && c.Seats != "": // member counts only some of the shard's members
		hint = nonZeroHint(rand.Uint64())
	default:
		hint = member + uint64(c.Attached)
	}
	return c, hint
}

// IsKeyed reports whether the strategy binds each topic or publisher to one member.
func (v *View) IsKeyed() bool { return v.strategy == "sticky" || v.strategy == "hash" }

// PrefersLocal reports whether the strategy keeps messages at their publisher's node.
func (v *View) PrefersLocal() bool { return v.strategy == "local" }

// KeyOf returns the hint of a keyed pick for m. It is 0 if the strategy is not keyed, or if m is nil.
func (v *View) KeyOf(m *shoalpb.Message) uint64 {
	switch {
	case m == nil || !v.IsKeyed():
		return 0
	case v.strategy == "sticky":
		return topic.Hash(m.Publisher)
	}
	return topic.Hash(m.Topic)
}

// pickLocal takes turns among the clients of this node, or among all members if none of these is ready.
func (v *View) pickLocal(s *directory.ShareTargets, qos uint8) (c *directory.ShareCandidate, member uint64) {
	near := directory.ShareTargets{Turns: s.Turns}
	for _, c := range s.Preferred(qos).Candidates {
		if here := min(v.localMembers(&c), c.Ready()); here > 0 {
			c.Members, c.Attached, c.Behind = here, here, 0
			near.Candidates = append(near.Candidates, c)
		}
	}
	if len(near.Candidates) == 0 {
		return s.PickNext(qos)
	}
	return near.PickNext(qos)
}

// localMembers returns how many members of a target are connected to this node. If a shard does not
// name its members, all of them count as local on the shard's leader.
func (v *View) localMembers(c *directory.ShareCandidate) (count uint32) {
	switch {
	case c.Node == v.node:
		return c.Members
	case c.Node != "":
		return 0
	case c.Seats == "":
		if g := v.replicas.Get(c.Group); g != nil && g.Leads() {
			return c.Attached
		}
	}
	here := topic.Key(v.node)
	for i := range c.Seats.Len() {
		if _, node := c.Seats.At(i); node == here {
			count++
		}
	}
	return count
}

// MayRelieve reports whether a member's backlog may move to the other members in s. connected says
// whether that member is connected. At least one member in s must be ready.
//
// With a keyed strategy, a connected member keeps its backlog. A disconnected member's backlog moves
// only while no member is behind, because keyed messages cannot avoid a member that is behind.
func (v *View) MayRelieve(s directory.ShareTargets, connected bool) bool {
	ready, behind := false, false
	for _, c := range s.Preferred(1).Candidates {
		ready, behind = ready || c.Ready() > 0, behind || c.Behind > 0
	}
	return ready && !(v.IsKeyed() && (connected || behind))
}

// PickAgain chooses another target for a message that has been to members already, nil if
// there is none. It leaves out targets without a member that may receive the message, and
// prefers targets with members that have not passed it on. key is from KeyOf. hint is the key if the key decided
// the choice, else 0.
func (v *View) PickAgain(s directory.ShareTargets, p *shoalpb.Pick, qos uint8, key uint64) (c *directory.ShareCandidate, hint uint64) {
	s.Candidates = slices.DeleteFunc(s.Candidates, func(c directory.ShareCandidate) bool {
		return slices.ContainsFunc(p.Without, func(t *shoalpb.Target) bool {
			return c.Source == directory.Source{Group: t.Group, Node: t.Node, Boot: t.Boot}
		})
	})
	if key != 0 && len(p.Passed) == 0 {
		return s.PickKeyed(qos, key), key
	}
	if len(p.Passed) > 0 {
		others := s
		others.Candidates = slices.Clone(s.Candidates)
		for _, client := range p.Passed {
			if client != "" { // "" stands for transient members
				others.Leave(v.ShardOf(client))
			}
		}
		if c, _ := others.PickNext(qos); c != nil {
			return c, 0
		}
	}
	// Choose among all members: some that passed the message on may have left, and others may have joined.
	c, _ = s.PickNext(qos)
	return c, 0
}

// PickStored is PickAgain for a stored message. takers are those of directory.ShareTargets.Takers, and lives says
// whether the group still exists. If waits is set, c is the shard of the message's sharemove.Keeper. If c is nil, the message is lost:
// the group has ended, or all takers have refused it.
func (v *View) PickStored(takers directory.ShareTargets, lives bool, p *shoalpb.Pick, qos uint8, key uint64) (c *directory.ShareCandidate, hint uint64, waits bool) {
	if !p.Waits {
		c, hint = v.PickAgain(takers, p, qos, key)
	}
	switch {
	case c != nil && (c.Ready() > 0 || c.Node == "" && p.Home == nil):
		return c, hint, false
	case p.Home == nil && !p.Waits && (!lives || c == nil && sharemove.WasRefused(p)):
		return nil, 0, false
	}
	return &directory.ShareCandidate{Source: directory.Source{Group: v.ShardOf(sharemove.Keeper(p))}}, 0, true
}

// QoSOfPick returns the value of Pick.Qos for a message that was published with qos. It is 0 where the
// field is not needed: only a process can die with a message, and only QoS 2 makes a difference then.
func (v *View) QoSOfPick(c *directory.ShareCandidate, qos uint8) uint32 {
	if qos < 2 || c.Node == "" {
		return 0
	}
	return uint32(c.QoS)
}

// Picked returns t with the picks for m, or t itself if no Shared Subscription matches. It
// adds targets that t has only because of a pick, with the QoS of their members.
func (v *View) Picked(t *directory.Targets, m *shoalpb.Message) *directory.Targets {
	if len(t.Shares) == 0 {
		return t
	}
	t = &directory.Targets{Shards: slices.Clone(t.Shards), Nodes: slices.Clone(t.Nodes), Shares: t.Shares}
	for i := range t.Shares {
		s := &t.Shares[i]
		c, hint := v.Pick(s, m)
		if c == nil {
			v.noMember(m)
			continue
		}
		p := &shoalpb.Pick{Share: s.Share, Hint: hint, Qos: v.QoSOfPick(c, uint8(m.Qos))}
		p.Keyed, p.Loose = v.IsKeyed(), hint != 0 && !v.IsKeyed()
		if v.strategy == "local" && c.Node == "" {
			p.Near = topic.Key(v.node)
		}
		if c.IsBarred && min(uint8(m.Qos), c.QoS) > 0 {
			sharemove.MarkLastResort(p)
		}
		addPick(t, c, p)
	}
	return t
}
