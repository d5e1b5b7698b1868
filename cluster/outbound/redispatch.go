package outbound

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/stream"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// redispatcher gives messages of Shared Subscriptions to other members, if a transient member
// has not finished them or may not receive them. Waiting messages are lost with the process,
// as the members' own queues are.
type redispatcher struct {
	p *Streams
	// queues has this redispatcher's publishes to each group. Only run uses it.
	queues map[uint32]*CommandQueue
	// sending: a message is being matched and queued.
	sending atomic.Bool

	mu    sync.Mutex
	list  []leftover
	bytes int
	over  bool
	wake  task.Signal
	// left counts the messages from closed connections that no other target has accepted yet.
	left atomic.Int64
}

// leftover is one message for the redispatcher. done is called when another target has
// accepted it, or when there is no other member.
type leftover struct {
	pick *shoalpb.Pick // for this member only
	m    *shoalpb.Message
	done func(error)
}

func newRedispatcher(p *Streams) *redispatcher {
	return &redispatcher{p: p, queues: make(map[uint32]*CommandQueue), wake: task.NewSignal()}
}

// add queues o. If the queue has reached redispatchBytes, o is dropped and counted.
func (r *redispatcher) add(o leftover) {
	size := leader.MessageBytes(o.m)
	r.mu.Lock()
	if r.over || r.bytes+size > redispatchBytes && len(r.list) > 0 {
		err := session.ErrUnavailable
		if r.over {
			err = session.ErrNotOwner
		}
		r.mu.Unlock()
		r.p.N.Lose("redispatch", o.m)
		o.done(err)
		return
	}
	o.m = shoalpb.Clone(o.m) // it may share its memory with a whole request
	r.list = append(r.list, o)
	r.bytes += size
	r.mu.Unlock()
	r.wake.Set()
}

func (r *redispatcher) take() []leftover {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := r.list
	r.list, r.bytes = nil, 0
	return list
}

func (r *redispatcher) run(ctx context.Context) {
	defer r.finish()
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return
		}
		for _, o := range r.take() {
			sent := r.send(o)
			for !sent && ctx.Err() == nil {
				task.Pause(ctx, peers.RetryDelay)
				sent = r.send(o)
			}
			if !sent {
				o.done(session.ErrNotOwner)
			}
		}
		// If a message found no member at its new target, it comes back at once. Give the
		// directory a moment to learn that.
		task.Pause(ctx, peers.RetryDelay)
	}
}

func (r *redispatcher) finish() {
	r.mu.Lock()
	r.over = true
	list := r.list
	r.list = nil
	r.mu.Unlock()
	for _, o := range list {
		r.p.N.Lose("redispatch", o.m)
		o.done(session.ErrNotOwner)
	}
}

// send sends o to another member. It returns false if this node's lease did not hold: then
// there may be members that this node does not know.
func (r *redispatcher) send(o leftover) bool {
	r.sending.Store(true) // before the match: see Streams.HasPaused
	defer r.sending.Store(false)
	n := r.p.N
	var c *directory.ShareCandidate
	var key uint64
	if !n.View.Certain(func() {
		s := n.View.Members(o.pick.Share)
		if !r.p.Routes.has(o.pick.Share) { // none here, whatever the directory says
			s.Candidates = slices.DeleteFunc(s.Candidates, func(c directory.ShareCandidate) bool { return c.Node == n.Peers.Node() })
		}
		c, key = n.View.PickAgainKeyed(s, o.pick, uint8(o.m.Qos), n.View.KeyOf(o.m))
	}) {
		return false
	}
	if c != nil {
		o.pick.Qos = n.View.QoSOfPick(c, uint8(o.m.Qos))
	}
	if n.View.Format() >= stream.FormatFlow {
		o.pick.Hint, o.pick.Keyed = key, key != 0
	}
	pick := []*shoalpb.Pick{o.pick}
	switch {
	case c == nil:
		n.Lose("no_member", o.m)
		o.done(nil)
	case c.Node == n.Peers.Node():
		n.Deliver(o.m, pick)
		o.done(nil)
	case o.m.Qos == 0 && c.Node != "":
		r.p.Forward(c.Node, c.Boot).Volatile(o.m, pick, nil)
		o.done(nil)
	case o.m.Qos == 0:
		r.p.Feed(c.Group).Volatile(o.m, pick, nil)
		o.done(nil)
	case c.Node != "":
		r.p.Forward(c.Node, c.Boot).Enqueue(o.m, pick, o.done)
	default:
		data := EncodeCommand(&shoalpb.Command{Append: &shoalpb.Append{Message: o.m, Picks: pick}})
		if r.queues[c.Group] == nil {
			r.queues[c.Group] = new(CommandQueue)
		}
		r.p.Source(c.Group).Enqueue(r.queues[c.Group], &Command{Data: data, Keep: true, Done: func(_ uint64, _ *shoalpb.Answer, err error) {
			if err != nil && r.p.Tasks.Context().Err() == nil { // no number, so no member has it
				r.add(o)
				return
			}
			o.done(err)
		}})
	}
	return true
}
