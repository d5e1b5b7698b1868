package outbound

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// redispatcher queues messages of Shared Subscriptions that need another member, because a transient member
// has not finished them or may not receive them. Streams.runRedispatch empties it. Waiting messages are lost
// with the process, as the members' own queues are.
type redispatcher struct {
	// Immutable.
	node *Node
	wake task.Signal

	sending atomic.Bool  // a message is being matched and queued
	pending atomic.Int64 // messages from SeekMember that no other target has accepted yet

	// Owned by the goroutine of Streams.runRedispatch.
	queues map[uint32]*CommandQueue // its publishes to each group

	// Guarded by mu.
	mu     sync.Mutex
	list   []redispatchItem
	bytes  int
	closed bool
}

// redispatchItem is one message for the redispatcher. done is called when another target has
// accepted it, or when there is no other member.
type redispatchItem struct {
	pick *shoalpb.Pick // has Only set, so that other subscribers get no second copy
	m    *shoalpb.Message
	done func(error)
}

func newRedispatcher(n *Node) *redispatcher {
	return &redispatcher{node: n, queues: make(map[uint32]*CommandQueue), wake: task.NewSignal()}
}

// add queues item. If the queue has reached redispatchBytes, item is dropped and counted.
func (r *redispatcher) add(item redispatchItem) {
	size := leader.MessageBytes(item.m)
	r.mu.Lock()
	if r.closed || r.bytes+size > redispatchBytes && len(r.list) > 0 {
		err := session.ErrUnavailable
		if r.closed {
			err = session.ErrNotOwner
		}
		r.mu.Unlock()
		r.node.lose(loss.Redispatch, item.m)
		item.done(err)
		return
	}
	item.m = shoalpb.Clone(item.m) // it may share its memory with a whole request
	r.list = append(r.list, item)
	r.bytes += size
	r.mu.Unlock()
	r.wake.Set()
}

func (r *redispatcher) take() []redispatchItem {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := r.list
	r.list, r.bytes = nil, 0
	return list
}

// finish fails and counts the waiting messages, and refuses further ones.
func (r *redispatcher) finish() {
	r.mu.Lock()
	r.closed = true
	list := r.list
	r.list = nil
	r.mu.Unlock()
	for _, item := range list {
		r.node.lose(loss.Redispatch, item.m)
		item.done(session.ErrNotOwner)
	}
}

// SeekMember gives a message to a member of a Shared Subscription, in the background.
func (p *Streams) SeekMember(pick *shoalpb.Pick, m *shoalpb.Message) {
	p.redispatcher.pending.Add(1)
	p.redispatcher.add(redispatchItem{pick, m, func(error) { p.redispatcher.pending.Add(-1) }})
}

// runRedispatch sends the messages of the redispatcher to other members, until ctx ends.
func (p *Streams) runRedispatch(ctx context.Context) {
	r := p.redispatcher
	defer r.finish()
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return
		}
		for _, item := range r.take() {
			sent := p.redispatch(item)
			for !sent && ctx.Err() == nil {
				task.Pause(ctx, peers.RetryDelay)
				sent = p.redispatch(item)
			}
			if !sent {
				item.done(session.ErrNotOwner)
			}
		}
		// If a message found no member at its new target, it comes back at once. Give the
		// directory a moment to learn that.
		task.Pause(ctx, peers.RetryDelay)
	}
}

// redispatch sends item to another member. It returns false if this node's lease did not hold: then there
// may be members that this node does not know.
func (p *Streams) redispatch(item redispatchItem) bool {
	r := p.redispatcher
	r.sending.Store(true) // before the match: see Streams.HasPaused
	defer r.sending.Store(false)
	n := p.N
	var c *directory.ShareCandidate
	var key uint64
	var waits bool
	isHere := func(c directory.ShareCandidate) bool { return c.Node == n.Peers.Node() }
	if !n.View.Certain(func() {
		s := n.View.Members(item.pick.Share)
		if !p.Routes.has(item.pick.Share) { // none here, whatever the directory says
			s.Candidates = slices.DeleteFunc(s.Candidates, isHere)
		}
		if !item.pick.Stored {
			c, key = n.View.PickAgain(s, item.pick, uint8(item.m.Qos), n.View.KeyOf(item.m))
			return
		}
		takers := s.Takers()
		if !p.Routes.hasTakers(item.pick.Share) {
			takers.Candidates = slices.DeleteFunc(takers.Candidates, isHere)
		}
		c, key, waits = n.View.PickStored(takers, len(s.Candidates) > 0 || item.pick.Returnable, item.pick, uint8(item.m.Qos), n.View.KeyOf(item.m))
	}) {
		return false
	}
	item.pick.Waits, item.pick.Returnable = waits, false
	if c != nil {
		item.pick.Qos = n.View.QoSOfPick(c, uint8(item.m.Qos))
	}
	item.pick.Hint, item.pick.Keyed = key, key != 0
	pick := []*shoalpb.Pick{item.pick}
	switch {
	case c == nil:
		n.lose(loss.NoMember, item.m)
		item.done(nil)
	case c.Node == n.Peers.Node():
		n.Deliver(item.m, pick)
		item.done(nil)
	case item.m.Qos == 0 && c.Node != "":
		p.Forward(c.Node, c.Boot).Volatile(item.m, pick, nil)
		item.done(nil)
	case item.m.Qos == 0:
		p.Feed(c.Group).Volatile(item.m, pick, nil)
		item.done(nil)
	case c.Node != "":
		p.Forward(c.Node, c.Boot).Enqueue(item.m, pick, item.done)
	default:
		data := EncodeCommand(&shoalpb.Command{Append: &shoalpb.Append{Message: item.m, Picks: pick}})
		if r.queues[c.Group] == nil {
			r.queues[c.Group] = new(CommandQueue)
		}
		p.Source(c.Group).Enqueue(r.queues[c.Group], &Command{Data: data, Keep: true, Done: func(_ uint64, _ *shoalpb.Answer, err error) {
			if err != nil && p.Tasks.Context().Err() == nil { // no number, so no member has it
				r.add(item)
				return
			}
			item.done(err)
		}})
	}
	return true
}
