package link

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/loss"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file brings a fenced process back to its connections. DESIGN.md of package cluster says why that is safe.

var (
	errUndecided = errors.New("this node was out of contact, and cannot learn what has happened to the session or its messages")
	errMissed    = errors.New("this node was out of contact, so a subscription of this clean session may have missed messages")
)

// Suspend makes the present process rest after a fence. It keeps its connections, except those that wait for CONNACK. Claim
// or End must follow.
func (n *Links) Suspend() {
	p := n.proc.Load()
	n.Boot.Store(0)
	p.Streams.Suspend()
	p.fenced.Clear()
	for _, o := range p.clients.allOpenings() { // another connection may have overtaken the answer
		o.supersede()
	}
}

// Claim lets the suspended process go on with a boot that the directory has accepted for it, with this fence number. The node
// must use no lease of that boot before Claim returns. It returns how many connections it has had to close.
func (n *Links) Claim(ctx context.Context, boot, fence uint64) (closed int) {
	p := n.proc.Load()
	n.View.MetFence(fence)
	n.Boot.Store(boot)
	links := p.clients.all()
	lost := p.findLost(ctx, links, fence)
	void := map[outbound.Answerer]bool{}
	p.Routes.Resend() // from now on SUBACK waits for the new routes
	for _, l := range append(links, p.operatorLinks.all()...) {
		err := lost[l]
		if err == nil && !l.repeatRetained() {
			err = errUndecided
		}
		if err != nil {
			l.void()
			void[l] = true
		} else if l.mayHaveMissed() {
			err = errMissed
		}
		if err != nil && l.conn != 0 && l.IsOpen() {
			closed++
			l.disconnect(err)
		}
	}
	p.Continue(boot, void)
	return closed
}

// findLost asks the shards which links still own their sessions. It returns why each of the others has to end.
func (p *Process) findLost(parent context.Context, links []*Link, fence uint64) map[*Link]error {
	ctx, cancel := context.WithTimeout(parent, claimTimeout)
	defer cancel()
	answers, done := make([]atomic.Pointer[shoalpb.AwaitAnswer], len(links)), task.NewSignal()
	var answered atomic.Int64
	byShard := map[uint32][]*awaitQuestion{}
	for i, l := range links {
		byShard[l.shard()] = append(byShard[l.shard()], &awaitQuestion{
			request: &shoalpb.AwaitQuestion{Client: l.client, Conn: l.conn},
			handle: func(a *shoalpb.AwaitAnswer, known uint64) bool {
				if known < fence { // the session could still be taken without asking
					return ctx.Err() != nil
				}
				if answers[i].Store(a); answered.Add(1) == int64(len(links)) {
					done.Set()
				}
				return true
			},
		})
	}
	for shard, list := range byShard {
		p.groups.Of(shard).awaits.add(list...)
	}
	if len(links) > 0 {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	lost := map[*Link]error{}
	for i, l := range links {
		if a := answers[i].Load(); a == nil {
			lost[l] = errUndecided
		} else if !a.Owner {
			lost[l] = session.ErrNotOwner
		}
	}
	return lost
}

// mayHaveMissed reports whether the link's session is transient, and has a subscription that may lose nothing. The reader of a
// history goes on at its own position.
func (l *Link) mayHaveMissed() bool {
	return l.durable == nil && slices.ContainsFunc(l.sink.Describe("").Subscriptions, func(s *shoalpb.Subscription) bool {
		return s.Qos > 0 && s.History == nil
	})
}

// repeatRetained publishes the retained messages that are on their way once more. A subscription that was made during the fence
// has not waited for them, and is not among their targets. It returns false if one has QoS 2.
func (l *Link) repeatRetained() (ok bool) {
	l.mu.Lock()
	pub := l.pub
	l.mu.Unlock()
	if pub == nil {
		return true
	}
	ok = true
	var again []*publish
	for _, f := range pub.registers.takeLatest() {
		p, mayRepeat := f.handOver()
		if ok = ok && mayRepeat; p != nil {
			again = append(again, p)
		}
	}
	if len(again) > 0 {
		l.mu.Lock()
		l.unsettled += int32(len(again))
		l.blocked, pub.waiting = true, append(again, pub.waiting...)
		l.mu.Unlock()
		l.proc.resumer.park(l)
	}
	return ok
}

// void makes sure that no publish of the link arrives any more, because newer ones of its client may have. The client has no
// acknowledgement for them.
func (l *Link) void() {
	l.mu.Lock()
	l.initPublishState()
	l.pub.isVoid.Store(true)
	l.behindOwners = false
	l.mu.Unlock()
	l.pub.queues.void()
	l.proc.resumer.add(l)
}

func (l *Link) isVoid() bool { return l.pub != nil && l.pub.isVoid.Load() }

// refuseVoid ends a publish of a void link.
func (l *Link) refuseVoid(p *publish) {
	switch {
	case p.registerOnly:
		l.countDrop(loss.RetainLost)
		p.endUnderway()
		l.settle(p.done, nil)
		return
	case p.routed != nil:
		lose(l.proc.N, loss.NoLease, p.m)
		p.routed()
	}
	l.settle(p.done, session.ErrNotOwner)
}
