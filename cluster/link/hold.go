package link

import (
	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// After a takeover, the publishes of the new connection wait until the former owners of the session have
// drained. Otherwise they could overtake older messages of the same client, or its Will.

// waitForOwners makes publishes wait for former owners of the session. If will is set, QoS 0 messages wait
// too, because a Will of theirs is on its way.
func (l *Link) waitForOwners(will bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.initPublishState()
	l.blocked, l.behindOwners = true, true
	l.behindWill.Store(will)
}

// ownersDrained ends the wait for former owners.
func (l *Link) ownersDrained() {
	l.mu.Lock()
	l.behindOwners = false
	l.mu.Unlock()
	l.proc.resumer.add(l)
}

// IsHeld reports whether the connection is open and its publishes wait for former owners of
// the session.
func (l *Link) IsHeld() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.behindOwners && !l.closed
}

// Hold implements session.Link. Once the Will has arrived, Hold first sends the messages that it has kept.
// So a fast client is slowed by its own messages, as it is without a takeover.
func (l *Link) Hold(m *shoalpb.Message) bool {
	if !l.behindWill.Load() {
		return false
	}
	lockorder.NoneHeld("a publish")
	l.mu.Lock()
	if !l.behindOwners {
		l.mu.Unlock()
		l.flushHeld()
		return false
	}
	defer l.mu.Unlock()
	size := body.ContentBytes(m)
	if l.closed || len(l.pub.waiting) >= maxHeldMessages || l.pub.heldBytes > 0 && l.pub.heldBytes+size > maxHeldBytes {
		lose(l.proc.N, loss.VolatileFull, m)
		return true
	}
	l.countUnsettled()
	l.pub.heldBytes += size
	p := &publish{m: shoalpb.Clone(m), heldQoS0: true, since: task.BootTime()}
	p.done = func(err error) {
		if err != nil { // the process has ended without sending the message
			lose(l.proc.N, loss.NoLease, p.m)
		}
	}
	l.pub.waiting = append(l.pub.waiting, p)
	return true
}

// flushHeld sends the messages that Hold has kept. Some stay to be routed: see order.Line.TakeBehindWill.
// Hold keeps no further messages meanwhile, so flushHeld always ends.
// Both the connection's reader and the resumer may call it.
func (l *Link) flushHeld() {
	if !l.behindWill.Load() {
		return
	}
	l.pub.flushMu.Lock()
	defer l.pub.flushMu.Unlock()
	l.mu.Lock()
	pass := l.pub.waiting.TakeBehindWill()
	for _, p := range l.pub.waiting {
		if p.heldQoS0 { // as if it came from Follow
			p.heldQoS0, p.routed = false, func() {}
		}
	}
	l.mu.Unlock()
	for _, p := range pass {
		deductWait(p.m, p.since)
		l.proc.publishQoS0(p.m)
		l.Bypassed()
		l.settle(p.done, nil)
	}
	l.behindWill.Store(false)
}

// failHeld ends the publishes of a closed link that still wait for former owners, who may not drain for
// hours if a shard has no quorum. The client has no acknowledgement, so it sends them again. It never
// repeats QoS 0 messages, so those are sent now.
func (l *Link) failHeld() {
	l.mu.Lock()
	var waiting []*publish
	if l.behindOwners {
		waiting, l.pub.waiting = l.pub.waiting, nil
	}
	l.mu.Unlock()
	for _, p := range waiting {
		if p.heldQoS0 || p.routed != nil {
			l.proc.publishQoS0(p.m)
		}
		if p.registerOnly {
			l.countDrop(loss.RetainLost)
			p.endUnderway()
		}
		l.settle(p.done, session.ErrClosed)
	}
}
