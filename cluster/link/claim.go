package link

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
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
	p.isClaiming.Store(true)
	defer p.isClaiming.Store(false)
	n.Boot.Store(boot)
	links := p.clients.all()
	lost, meanwhile := n.inquire(ctx, links, boot, fence)
	void := map[outbound.Answerer]bool{}
	hasRoutes := false
	n.View.Read(func(d *routing.Machine) { hasRoutes = d.KeptRoutes(n.Peers.Node()) != 0 })
	if !hasRoutes {
		p.Routes.Resend() // from now on SUBACK waits for the new routes
	}
	for _, l := range append(links, p.operatorLinks.all()...) {
		err := lost[l]
		if err == nil && !l.repeatRetained(meanwhile) {
			err = errUndecided
		}
		if err != nil {
			l.void()
			void[l] = true
		} else if l.durable == nil && slices.ContainsFunc(l.sink.Describe("").Subscriptions, meanwhile.mayHaveMissed) {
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

// inquire asks at the same time what has become of the links, and what has happened to their messages.
func (n *Links) inquire(parent context.Context, links []*Link, boot, fence uint64) (lost map[*Link]error, meanwhile *absence) {
	ctx, cancel := context.WithTimeout(parent, claimTimeout)
	defer cancel()
	var asked sync.WaitGroup
	asked.Go(func() { lost = n.proc.Load().findLost(ctx, links, fence) })
	meanwhile = n.askAbsence(ctx, boot, fence)
	asked.Wait()
	return lost, meanwhile
}

// findLost asks the shards which links still own their sessions. It returns why each of the others has to end.
func (p *Process) findLost(ctx context.Context, links []*Link, fence uint64) map[*Link]error {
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

// repeatRetained publishes a retained message that is on its way once more, if a subscription that was made during the fence has
// looked for it: that has not waited for it, and is not among its targets. The last message of the topic follows, so that it stays
// the last. repeatRetained returns false if one of them has QoS 2.
func (l *Link) repeatRetained(meanwhile *absence) (ok bool) {
	pub := l.publishState()
	if pub == nil {
		return true
	}
	ok = true
	var again []*publish
	for _, last := range pub.registers.takeLatest(meanwhile.mayHaveRead) {
		copies, mayRepeat := last.repeat()
		again, ok = append(again, copies...), ok && mayRepeat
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

// repeat returns copies of the messages, whose end the client waits for instead of the retained one's. It returns none if
// that has finished. ok is false for QoS 2, which allows no copy.
func (x *lastMessages) repeat() (copies []*publish, ok bool) {
	if x.retained.Qos == 2 || x.plain.GetQos() == 2 {
		return nil, false
	}
	done := func(error) {}
	if x.fanout != nil {
		if done = x.fanout.handOver(); done == nil {
			return nil, true
		}
	}
	var left atomic.Int32
	var result error
	for _, m := range []*shoalpb.Message{x.retained, x.plain} {
		if m == nil {
			continue
		}
		p := &publish{m: shoalpb.Clone(m), since: task.BootTime(), done: func(err error) {
			if m == x.retained {
				result = err
			}
			if left.Add(-1) == 0 {
				done(result)
			}
		}}
		if m.Qos == 0 {
			p.routed = func() {}
		}
		left.Add(1)
		copies = append(copies, p)
	}
	return copies, true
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
