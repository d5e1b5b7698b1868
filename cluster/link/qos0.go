package link

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/order"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the QoS 0 messages that go through the link: those of kind order.QoS0.

// IsPublishing reports whether a QoS 0 message could overtake earlier messages, unless it is given to Follow.
func (l *Link) IsPublishing() bool {
	l.mu.Lock()
	pub, unsettled := l.pub, l.unsettled
	l.mu.Unlock()
	return pub != nil && (unsettled > 0 || pub.tracker.usedOutbox.Load() && pub.tracker.exchanges() > 0)
}

// Bypassed says that the connection has published QoS 0 messages without Follow since its last other message.
func (l *Link) Bypassed() { l.direct.Add(1) }

// Follow publishes a QoS 0 message behind the link's earlier ones. It calls routed when m waits for them no more,
// and done when m is no longer held. congested is as for PublishQoS0.
func (l *Link) Follow(m *shoalpb.Message, routed func(), done func(error)) (congested bool) {
	p := &publish{m: m, done: done, routed: routed}
	l.mu.Lock()
	l.countUnsettled()
	blocked, forLong := l.blocked, l.pub.awaitsSpace
	passesOwners := l.behindOwners && l.pub.waiting.MayPassOwners(m.Topic)
	if blocked && !forLong {
		p.since, p.passesOwners = task.BootTime(), passesOwners
		l.pub.waiting = append(l.pub.waiting, p)
	}
	l.mu.Unlock()
	switch {
	case passesOwners:
		l.proc.resumer.add(l)
		return l.pub.isCongested.Load()
	case blocked && forLong:
		l.pub.flushMu.Lock()
		defer l.pub.flushMu.Unlock()
		return l.overtake(p)
	case blocked:
	case l.route(p):
		return p.congested
	default:
		l.postpone(p)
	}
	return false
}

// overtake sends a QoS 0 message ahead of publishes that wait for room. Called with flushMu held.
func (l *Link) overtake(p *publish) (congested bool) {
	if l.pub.tracker.hasFollowers() { // it must not overtake these
		lose(l.proc.N, loss.NoSpace, p.m)
	} else {
		congested = l.proc.publishQoS0(p.m)
		l.Bypassed()
	}
	p.routed()
	l.settle(p.done, nil)
	return congested
}

// releaseFollowers lets the messages from Follow overtake, because an earlier one waits for room.
func (l *Link) releaseFollowers() {
	l.pub.flushMu.Lock()
	defer l.pub.flushMu.Unlock()
	l.mu.Lock()
	l.pub.awaitsSpace, l.pub.awaitsLog = true, false
	pass := l.pub.waiting.TakeQoS0()
	l.mu.Unlock()
	for _, p := range pass {
		l.overtake(p)
	}
}

// routeQoS0 is route for a message from Follow.
func (l *Link) routeQoS0(p *publish) bool {
	n := l.proc.N
	t, ok := n.View.Resolve(p.m.Topic)
	if !ok {
		return false
	}
	var buffer order.Buffer
	plan, t, ok := l.plan(p, t, &buffer)
	if !ok {
		return false
	}
	f := &fanout{link: l, done: p.done}
	f.missing.Store(1)
	l.pub.registers.noteRouted(p.m, nil)
	l.pub.tracker.start(&plan, t)
	for i, s := range t.Shards {
		if plan.Shards[i] == order.Feed {
			feed := l.proc.Feed(s.Group)
			feed.Volatile(p.m, s.Picks, nil)
			p.congested = p.congested || feed.IsCongested()
			continue
		}
		c, ticket := appendCommand(p, s.Picks), plan.Ticket(t, i)
		c.Optional, p.congested = s.Picks == nil, p.congested || l.proc.Source(s.Group).IsCongested()
		f.missing.Add(1)
		c.Done = func(_ uint64, _ *shoalpb.Answer, err error) {
			if err != nil {
				lose(n, loss.LeaderMoved, p.m)
			}
			l.pub.tracker.arrived(ticket)
			f.finishPart(nil)
		}
		l.enqueue(s.Group, c)
	}
	p.congested = l.sendToNodes(p.m, t, plan.Nodes, f) || p.congested
	p.routed()
	f.finishPart(nil)
	return true
}
