package link

import (
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/state/order"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// route finds the targets of p and puts it into their streams. The link has one queue for each group, so
// messages reach a group in the order in which they were routed.
//
// route returns false, and sends nothing, if p has to wait:
//   - The lease did not hold from before the match until after it. Another node may have acknowledged a
//     subscription that the match has not seen.
//   - Package order says that p could overtake an earlier message.
//   - An outbox that p needs is full, or the link's unanswered messages have too many picks.
//   - There is no room on a disk or in a queue, and the client waits for that.
func (l *Link) route(p *publish) bool {
	if l.isVoid() {
		l.refuseVoid(p)
		return true
	}
	if p.registerOnly {
		return l.routeRegisterOnly(p)
	}
	if p.routed != nil {
		return l.routeQoS0(p)
	}
	if !p.m.Retain {
		return l.routeToTargets(p)
	}
	if !l.pub.registers.claim(p.m.Topic, p.received) {
		return false
	}
	p.endUnderway = l.beginUnderway(p.m.Topic)
	routed := l.routeToTargets(p)
	if !routed {
		l.releaseRegister(p, nil)
	}
	return routed
}

// releaseRegister undoes what route has done for a retained message before routeToTargets. err is the result
// of the publish.
func (l *Link) releaseRegister(p *publish, err error) {
	l.pub.registers.release(p.m.Topic, err)
	p.endUnderway()
}

// routeToTargets is route after a retained message has claimed its register.
func (l *Link) routeToTargets(p *publish) bool {
	n := l.proc.N
	p.shortage = nil
	if l.pub.hasGivenUp.Load() { // after the claim, which follows the failure of the other path
		newFanout(l, p, 0).finishPart(session.ErrUnavailable)
		return true
	}
	t, ok := n.View.Resolve(p.m.Topic)
	if !ok {
		return false
	}
	var shortage error
	if !n.MayStore(p.m, t) {
		if shortage = session.ErrNoSpace; !l.mayBeRepeat(p, shortage) {
			return l.handleShortage(p, shortage)
		}
	}
	var buffer order.Buffer
	plan, t, ok := l.plan(p, t, &buffer)
	if !ok {
		return false
	}
	if shortage == nil { // only now are the members of Shared Subscriptions known
		if shortage = l.checkStops(p, t); shortage != nil && !l.mayBeRepeat(p, shortage) {
			return l.handleShortage(p, shortage)
		}
	}
	var targets []*shoalpb.Target
	if p.received {
		targets = outboxTargets(t, &plan)
		needed := targets
		if p.m.Retain {
			needed = append(slices.Clone(targets), &shoalpb.Target{Group: n.View.RegisterOf(p.m.Topic)})
		}
		if l.proc.IsFull(l.shard(), needed) {
			return false
		}
	}
	pickBytes, ok := l.reservePicks(t)
	if !ok {
		return false
	}
	f := newFanout(l, p, pickBytes)
	l.pub.registers.noteRouted(p.m, f)
	l.pub.tracker.start(&plan, t)
	if p.received {
		l.routeReceived(p, t, &plan, targets, f, shortage)
	} else {
		l.routePublish(p, t, &plan, f)
	}
	f.finishPart(nil)
	return true
}

// reservePicks counts the size of a message's picks, which its fanout gives back. There is one pick for each
// matching Shared Subscription, so the picks may be a thousand times as large as the message, and the
// client's limits count only the message. ok is false if the message has to wait for others.
func (l *Link) reservePicks(t *directory.Targets) (size int64, ok bool) {
	for i := range t.Shards {
		size += int64(outbox.PickBytes(t.Shards[i].Picks))
	}
	for i := range t.Nodes {
		if t.Nodes[i].Node != l.proc.N.Peers.Node() {
			size += int64(outbox.PickBytes(t.Nodes[i].Picks))
		}
	}
	if size == 0 {
		return 0, true
	}
	if l.pub.pickBytes.Load() >= maxPickBytes {
		return 0, false
	}
	l.pub.pickBytes.Add(size)
	return size, true
}

// mayBeRepeat reports whether p goes to the publisher's shard although there is no room, because it would be refused otherwise.
// The shard knows whether it has accepted the message before, and refuses it if not.
func (l *Link) mayBeRepeat(p *publish, shortage error) bool {
	return p.received && p.dup && !l.waitsFor(shortage)
}

// handleShortage refuses a publish for which there is no room, or returns false if it waits. The connection stays open, so that
// the client can still empty its own queue.
func (l *Link) handleShortage(p *publish, shortage error) bool {
	if l.isClosed() {
		l.pub.hasGivenUp.Store(true)
	} else if l.waitsFor(shortage) {
		p.shortage = shortage
		return false
	}
	newFanout(l, p, 0).finishPart(shortage)
	return true
}

// pass routes a message for Pass, if it can take the order.Shortcut. Another node requires later.
func (l *Link) pass(m *shoalpb.Message, later bool, token session.Token) session.Passed {
	n := l.proc.N
	t, ok := n.View.Resolve(m.Topic)
	if !ok {
		return session.PassedNot
	}
	local, remote, ok := order.Shortcut(t, n.Peers.Node())
	if !ok || remote >= 0 && !later || l.isStopped(m, t) {
		return session.PassedNot
	}
	n.NoteTargets(m, t)
	if local {
		n.Deliver(m, nil)
	}
	if remote < 0 {
		return session.PassedOn
	}
	l.proc.Forward(t.Nodes[remote].Node, t.Nodes[remote].Boot).Pass(m, l, token)
	l.shortcuts.Add(1)
	return session.PassedLater
}

// routePublish sends a message to each of its targets, and a retained one also to its register.
func (l *Link) routePublish(p *publish, t *directory.Targets, plan *order.Plan, f *fanout) {
	for i, s := range t.Shards {
		if plan.Shards[i] == order.Feed {
			l.proc.Feed(s.Group).Volatile(p.m, s.Picks, f.awaitVolatile())
			continue
		}
		c, ticket := appendCommand(p, s.Picks), plan.Ticket(t, i)
		m, target := p.m, &t.Shards[i]
		c.Optional = p.m.Retain && s.Picks == nil && s.QoS == 0
		f.missing.Add(1)
		c.Done = func(n uint64, a *shoalpb.Answer, err error) {
			f.link.pub.tracker.arrived(ticket)
			if a.GetCode() == shoalpb.Code_CODE_NO_ROOM && f.link.waitsFor(session.ErrOverfull) {
				f.link.keepRefused(f, m, target)
			} else {
				f.answered(n, a, err)
			}
		}
		l.enqueue(s.Group, c)
	}
	l.sendToNodes(p.m, t, plan.Nodes, f)
	if p.m.Retain {
		f.missing.Add(1)
		group, c := l.proc.N.View.RegisterOf(p.m.Topic), &outbound.Command{Data: encodeRetain(p.m), Done: f.answered}
		if plan.Takes(t, group, order.Log) && l.pub.queues.wasPaced(group) { // the same message has just gone there
			c.Paced()
		}
		l.enqueue(group, c)
	}
}

// sendToNodes gives a message to the transient sessions of the nodes in t, as a part of f. congested is as for PublishQoS0.
func (l *Link) sendToNodes(m *shoalpb.Message, t *directory.Targets, paths []order.Path, f *fanout) (congested bool) {
	for i, to := range t.Nodes {
		switch paths[i] {
		case order.Local:
			l.proc.N.Deliver(m, to.Picks)
		case order.Forward:
			f.missing.Add(1)
			l.proc.Forward(to.Node, to.Boot).EnqueueFor(l, m, to.Picks, f.finishPart)
		case order.ForwardOnce:
			stream := l.proc.Forward(to.Node, to.Boot)
			stream.Volatile(m, to.Picks, f.awaitVolatile())
			congested = congested || stream.IsCongested()
		}
	}
	return congested
}

// appendCommand returns the command that gives a message to the subscribers of a shard.
func appendCommand(p *publish, picks []*shoalpb.Pick) *outbound.Command {
	if picks == nil && !p.hasCredit {
		return &outbound.Command{Message: p.m}
	}
	return &outbound.Command{Data: outbound.EncodeCommand(&shoalpb.Command{Append: &shoalpb.Append{Message: p.m, Picks: picks, HasCredit: p.hasCredit}})}
}
