package link

import (
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/state/order"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file asks package order for the plan of a message, and checks its waits. It decides nothing itself.

// tracker is an order.Tracker with its lock. Answers arrive on other goroutines than the one that routes. They only remove
// messages, so a plan stays safe after the lock is released.
type tracker struct {
	mu    sync.Mutex
	state order.Tracker // guarded by mu
	// usedOutbox: the link has had an order.DurableQoS2. Others need no lock to know that they have none.
	usedOutbox atomic.Bool
}

// lock returns the state. The caller must call unlock.
func (t *tracker) lock() *order.Tracker {
	t.mu.Lock()
	return &t.state
}

func (t *tracker) unlock() { t.mu.Unlock() }

func (t *tracker) start(plan *order.Plan, to *directory.Targets) {
	defer t.unlock()
	t.lock().Start(plan, to)
}

func (t *tracker) arrived(r order.Ticket) {
	defer t.unlock()
	t.lock().Arrived(r)
}

func (t *tracker) completed(id uint16) {
	defer t.unlock()
	t.lock().Completed(id)
}

func (t *tracker) hasFollowers() bool {
	defer t.unlock()
	return t.lock().HasFollowers()
}

func (t *tracker) isInLog() bool {
	defer t.unlock()
	return t.lock().IsInLog()
}

func (t *tracker) exchanges() int {
	defer t.unlock()
	return t.lock().Exchanges()
}

func (t *tracker) isInOutbox(topic string) bool {
	defer t.unlock()
	return t.lock().IsInOutbox(topic)
}

// plan returns the paths of p, and its targets with their picks. ok is false if p has to wait.
func (l *Link) plan(p *publish, t *directory.Targets, buffer *order.Buffer) (plan order.Plan, picked *directory.Targets, ok bool) {
	n, tracker := l.proc.N, &l.pub.tracker
	facts := order.Facts{
		Node: n.Peers.Node(), Direct: l.direct.Load(), Shortcuts: l.shortcuts.Load(), Disks: n.Config.Space,
	}
	plan = tracker.lock().Plan(p.Describe(), t, &facts, buffer)
	tracker.unlock()
	if !l.areOver(plan.Waits, p.m, t) {
		return plan, nil, false
	}
	if picked = n.View.Picked(t, p.m); picked != t {
		plan = tracker.lock().AddPicks(plan, picked, &facts)
		tracker.unlock()
	}
	n.NoteTargets(p.m, picked)
	return plan, picked, true
}

// areOver checks waits until one is not over. All waits for other nodes begin together, because each takes a round trip.
func (l *Link) areOver(waits []order.Wait, m *shoalpb.Message, t *directory.Targets) bool {
	for i, w := range waits {
		if l.isOver(w, m, t) {
			continue
		}
		for _, next := range waits[i+1:] {
			if w.Reason == order.AwaitForward && next.Reason == order.AwaitForward {
				l.isOver(next, m, t)
			}
		}
		return false
	}
	return true
}

// isOver reports whether m need not wait for w. If it must, isOver asks for the confirmation that ends the wait.
func (l *Link) isOver(w order.Wait, m *shoalpb.Message, t *directory.Targets) bool {
	wake := l.proc.resumer.wake
	switch w.Reason {
	case order.AwaitOutbox:
		l.askOutbox(m.Topic)
	case order.AwaitFeedTopic:
		return !l.proc.Feed(uint32(w.Target)).HasEarlier(m)
	case order.AwaitFeed:
		feed := l.proc.Feed(uint32(w.Target))
		return l.hasPassed(w, t, feed.Position(), func(position uint64) bool { return feed.HasPassed(position, l.client, wake) })
	case order.AwaitForward:
		stream := l.proc.Forward(t.Nodes[w.Target].Node, t.Nodes[w.Target].Boot)
		return l.hasPassed(w, t, stream.Position(), func(position uint64) bool { return stream.HasPassed(position, wake) })
	}
	return false
}

// hasPassed is isOver for a wait for a position in a stream, whose present end is end.
func (l *Link) hasPassed(w order.Wait, t *directory.Targets, end uint64, ask func(position uint64) bool) bool {
	tracker := &l.pub.tracker
	position := tracker.lock().Position(w, t, end)
	tracker.unlock()
	if position != 0 && !ask(position) {
		return false
	}
	tracker.lock().Passed(w, t)
	tracker.unlock()
	return true
}

// askOutbox asks the link's shard whether all targets have the QoS 2 messages of a topic, if that is due.
func (l *Link) askOutbox(topic string) {
	tracker, now := &l.pub.tracker, task.BootTime()
	ids := tracker.lock().Questions(topic, now, peers.RetryDelay/4)
	tracker.unlock()
	for _, id := range ids {
		question := &shoalpb.Released{Client: l.client, Conn: l.conn, Id: uint32(id), OnlyAsk: true}
		l.enqueue(l.shard(), &outbound.Command{
			Data: outbound.EncodeCommand(&shoalpb.Command{Released: question}),
			Done: func(_ uint64, a *shoalpb.Answer, _ error) {
				wasLast := tracker.lock().Answered(id, a.GetCode() == shoalpb.Code_CODE_PENDING)
				tracker.unlock()
				if wasLast {
					l.proc.resumer.add(l)
				}
			},
		})
	}
}
