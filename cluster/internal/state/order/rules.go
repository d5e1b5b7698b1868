package order

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/directory"
)

// This file has the rules: which path a message takes to each target, and what it waits for.

// Plan returns the paths and waits of a message of kind Acked, DurableQoS2 or QoS0. t is the match, without picks: a pick
// uses up a member's place in the rotation, so it is made only when the waits are over. Plan may be repeated.
func (u *Tracker) Plan(m Message, t *directory.Targets, f *Facts, b *Buffer) Plan {
	p := Plan{
		Waits: b.waits[:0], Shards: b.shards[:0], Nodes: b.nodes[:0],
		topic: hashTopic(m.Topic), id: m.ID, kind: m.Kind, isReliable: m.Retain,
	}
	u.isMixed = u.isMixed || m.Kind == QoS0 || f.Direct > 0
	for _, to := range t.Shards {
		path := p.logPath()
		if !p.isRetainedFor(to, f) {
			path = u.shardPath(&p, t, to)
		} else if m.Kind != QoS0 {
			p.Waits = u.retainedWaits(p.Waits, to.Group, f)
		}
		p.Shards = append(p.Shards, path)
	}
	for i := range t.Nodes {
		p.Nodes = append(p.Nodes, p.nodePath(&t.Nodes[i], f, p.isReliable))
	}
	if m.Kind == QoS0 {
		p.Waits = u.qos0Waits(p.Waits, &p, p.shardsToAwait(b.groups[:0], t), f)
	} else {
		p.Waits = u.ackedWaits(p.Waits, &p, p.shardsToAwait(b.groups[:0], t), t, f)
	}
	return p
}

// AddPicks returns p for the targets with their picks. These begin with the targets that p was made for. A pick adds no wait,
// because Plan has waited for all members.
func (u *Tracker) AddPicks(p Plan, t *directory.Targets, f *Facts) Plan {
	for _, to := range t.Shards[len(p.Shards):] {
		path := Log
		if p.kind != QoS0 || !p.isRetainedFor(to, f) {
			path = u.shardPath(&p, t, to)
		}
		p.Shards = append(p.Shards, path)
	}
	for i := range t.Nodes {
		if i == len(p.Nodes) {
			p.Nodes = append(p.Nodes, ForwardOnce)
		}
		if p.Nodes[i] == ForwardOnce { // the member may have a higher QoS
			p.Nodes[i] = p.nodePath(&t.Nodes[i], f, p.isReliable && p.kind == QoS0)
		}
	}
	return p
}

// logPath is the path on which the message gets into a shard's log.
func (p *Plan) logPath() Path {
	if p.kind == DurableQoS2 {
		return Outbox
	}
	return Log
}

// isRetainedFor reports whether the message takes a shard's log only because it is retained. If the feed lost it, connected
// clients would keep the value that it replaces. A shard without disk space gets it like any other message.
func (p *Plan) isRetainedFor(to directory.ShardTarget, f *Facts) bool {
	return p.isReliable && (p.kind == QoS0 || to.QoS == 0) && !f.Disks.IsFull(to.Group)
}

// shardPath returns the path to a shard, unless isRetainedFor holds.
func (u *Tracker) shardPath(p *Plan, t *directory.Targets, to directory.ShardTarget) Path {
	if p.kind != QoS0 && to.QoS > 0 {
		return p.logPath()
	}
	s := u.shard(to.Group)
	if p.kind == QoS0 {
		if len(s.on(Log))+len(s.on(Follow)) > 0 {
			return Follow
		}
		return Feed
	}
	// The shard has only QoS 0 subscriptions, so the feed is enough. But the message stays behind earlier ones of its
	// topic, and behind those of any topic that would have taken the feed themselves.
	s.hasRetained = s.hasRetained && len(s.on(Log))+len(s.on(Outbox)) > 0
	if s.hasRetained || len(s.on(Follow)) > 0 || s.on(Log).has(p.topic) || s.on(Outbox).has(p.topic) {
		return p.logPath()
	}
	s.feedHasAcked = true
	if hasMember(t, to.Group) { // it may be picked for the next message
		return p.logPath()
	}
	if p.kind == DurableQoS2 {
		return FeedLater
	}
	return Feed
}

// nodePath returns the path to the transient sessions of a node.
func (p *Plan) nodePath(to *directory.NodeTarget, f *Facts, isReliable bool) Path {
	switch {
	case p.kind == DurableQoS2:
		return Outbox
	case to.Node == f.Node:
		return Local
	case isReliable || p.kind == Acked && to.QoS > 0:
		return Forward
	}
	return ForwardOnce
}

// retainedWaits adds the waits of a message for which isRetainedFor holds. It leaves the feed, so the feed must be
// empty of the connection's messages, whatever their topics.
func (u *Tracker) retainedWaits(waits []Wait, group uint32, f *Facts) []Wait {
	s := u.shard(group)
	u.isMixed, s.hasRetained = true, true
	if len(s.on(FeedLater)) > 0 {
		waits = add(waits, AwaitFeedLater, group)
	}
	return u.feedWait(waits, group, f, true)
}

// qos0Waits adds the waits of a QoS0.
func (u *Tracker) qos0Waits(waits []Wait, p *Plan, groups []uint32, f *Facts) []Wait {
	waits = u.outboxWait(waits, p.topic)
	for _, group := range groups {
		switch s := u.shard(group); {
		case p.isRetainedFor(directory.ShardTarget{Group: group}, f):
			waits = u.retainedWaits(waits, group, f)
		case len(s.on(Log)) > 0: // it takes Follow
			waits = u.feedWait(waits, group, f, true)
		case len(s.on(Follow)) > 0: // if it followed these, a steady flow would never leave the log again
			waits = add(waits, AwaitFollowers, group)
		}
	}
	return waits
}

// ackedWaits adds the waits of an Acked or DurableQoS2, apart from retainedWaits.
func (u *Tracker) ackedWaits(waits []Wait, p *Plan, groups []uint32, t *directory.Targets, f *Facts) []Wait {
	isDurable := p.kind == DurableQoS2
	for _, group := range groups {
		if isDurable && u.shard(group).on(FeedLater).has(p.topic) {
			waits = add(waits, AwaitFeedLater, group)
		}
		waits = add(waits, AwaitFeedTopic, group)
	}
	if isDurable {
		waits = u.forwardWaits(waits, t, f)
	} else {
		waits = u.outboxWait(waits, p.topic)
	}
	if !isDurable && !u.isMixed {
		return waits
	}
	for _, group := range groups {
		if s := u.shard(group); isDurable && (s.on(Log).has(p.topic) || s.on(Follow).has(p.topic)) {
			waits = add(waits, AwaitLog, group)
		}
		waits = u.feedWait(waits, group, f, false)
	}
	return waits
}

// feedWait adds AwaitFeed if the connection's QoS 0 messages may be in a shard's feed. If alsoAcked is set, its other
// messages count too.
func (u *Tracker) feedWait(waits []Wait, group uint32, f *Facts, alsoAcked bool) []Wait {
	if !u.isMixed {
		return waits
	}
	s := u.shard(group)
	if s.feedEpoch != f.Direct+1 || alsoAcked && s.feedHasAcked {
		s.feedEpoch, s.feedHasAcked, s.feedPosition = f.Direct+1, false, presentEnd
	}
	if s.feedPosition == 0 {
		return waits
	}
	return add(waits, AwaitFeed, group)
}

// forwardWaits adds AwaitForward for each other node whose stream may have messages of the connection. The outbox has its own
// streams to the nodes.
func (u *Tracker) forwardWaits(waits []Wait, t *directory.Targets, f *Facts) []Wait {
	epoch := u.forwards + f.Direct + f.Shortcuts
	for i, to := range t.Nodes {
		if epoch == 0 || to.Node == f.Node {
			continue
		}
		s := u.ensureOutbox().stream(to.Node)
		if s.epoch != epoch || s.boot != to.Boot {
			s.epoch, s.boot, s.position = epoch, to.Boot, presentEnd
		}
		if s.position != 0 {
			waits = add(waits, AwaitForward, uint32(i))
		}
	}
	return waits
}

// outboxWait adds AwaitOutbox for a message that does not take the outbox itself. No other path can follow that one.
func (u *Tracker) outboxWait(waits []Wait, topic uint64) []Wait {
	switch o := u.outbox; {
	case o == nil:
	case o.questions > 0, o.topics.has(topic): // no Packet Identifier may be used again before its answer
		return add(waits, AwaitOutbox, 0)
	default:
		o.nextQuestion, o.delay, o.rounds = 0, 0, 0
	}
	return waits
}

func add(waits []Wait, reason Reason, target uint32) []Wait {
	return append(waits, Wait{reason, uint16(target)})
}

// shardsToAwait appends the shards at which the message could overtake others, also if that needs a pick. For a QoS0
// these are all. Others overtake nothing on a feed, or shardPath would have chosen the log.
func (p *Plan) shardsToAwait(groups []uint32, t *directory.Targets) []uint32 {
	for i, path := range p.Shards {
		if p.kind == QoS0 || path == p.logPath() {
			groups = append(groups, t.Shards[i].Group)
		}
	}
	for i := range t.Shares {
		for k := range t.Shares[i].Candidates {
			if c := &t.Shares[i].Candidates[k]; c.Node == "" && (p.kind == QoS0 || c.QoS > 0) && !slices.Contains(groups, c.Group) {
				groups = append(groups, c.Group)
			}
		}
	}
	return groups
}

// hasMember reports whether a shard has a member with QoS 1 or 2 of a Shared Subscription in t.
func hasMember(t *directory.Targets, group uint32) bool {
	for i := range t.Shares {
		for k := range t.Shares[i].Candidates {
			if c := &t.Shares[i].Candidates[k]; c.Node == "" && c.Group == group && c.QoS > 0 {
				return true
			}
		}
	}
	return false
}
