package leader

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ownership tells new connections when the former owners of their sessions have ended.
type ownership struct {
	shard   *ledShard
	waiters *ownerWaiters
}

// runEndFormerOwners asks processes to end former owners of sessions that have remained for a second. The process
// of the new connection asks first, but may itself have died.
func (o *ownership) runEndFormerOwners(ctx context.Context) {
	before := map[uint64]bool{}
	for {
		select {
		case <-task.NextBeat(time.Second):
		case <-ctx.Done():
			return
		}
		now := map[uint64]bool{}
		late := map[routing.Process][]*shoalpb.Connection{}
		o.shard.replica.Read(func(m *Machine) {
			m.FormerOwners(func(client string, o *shoalpb.Owner) bool {
				now[o.Conn] = true
				if before[o.Conn] {
					id := routing.Process{Node: o.Node, Boot: o.Boot}
					late[id] = append(late[id], &shoalpb.Connection{Client: client, Conn: o.Conn})
				}
				return len(now) < TakeoverPage
			})
		})
		before = now
		var wg sync.WaitGroup // in parallel: a dead node must not delay the others
		for id, list := range late {
			wg.Go(func() {
				if err := o.shard.config.Processes.EndConnections(ctx, id, list); err != nil {
					o.shard.replica.Log().Debug("could not ask a process to end connections", "peer", id.Node, "connections", len(list), "err", err)
				}
			})
		}
		wg.Wait()
	}
}

// await answers when one of the questions is decided, or after TakeoverAsk.
func (o *ownership) await(ctx context.Context, req *shoalpb.AwaitRequest) *shoalpb.AwaitReply {
	list := req.List
	for _, q := range list {
		if o.shard.replica.Applied() < max(q.Index, shard.OpenIndex(q.Conn)) { // this node has been deposed, and has not noticed
			return &shoalpb.AwaitReply{NotLeader: true}
		}
	}
	w := o.waiters.add(list)
	defer o.waiters.remove(w)
	reply := o.answer(list, nil, false)
	t := time.NewTimer(TakeoverAsk)
	defer t.Stop()
	for over := false; len(reply.Answers) == 0 && !over; {
		select {
		case <-w.wake:
			reply = o.answer(list, o.waiters.takeChanged(w), false)
		case <-t.C:
			reply, over = o.answer(list, nil, true), true
		case <-ctx.Done():
			over = true
		case <-o.shard.tasks.Context().Done():
			return &shoalpb.AwaitReply{NotLeader: true}
		}
	}
	return reply
}

// answer answers the questions at the given positions of the list, or all if places is nil.
// It leaves out those that are not decided, unless undecided is set.
func (o *ownership) answer(list []*shoalpb.AwaitQuestion, places []int, undecided bool) *shoalpb.AwaitReply {
	r := &shoalpb.AwaitReply{}
	o.shard.replica.Read(func(m *Machine) {
		r.Fence = m.FenceNumber()
		look := func(place int) {
			q := list[place]
			if !m.Owns(q.Client) { // the node asks the shard that has the session now
				return
			}
			others, owner, known := m.Others(q.Client, q.Conn)
			// An Open need not wait for Wills: its answer names them again.
			done := len(others) == 0 || q.Conn == 0 && !slices.ContainsFunc(others, func(o *shoalpb.Owner) bool { return o.Node != "" })
			if done || !owner || undecided {
				r.Answers = append(r.Answers, &shoalpb.AwaitAnswer{
					Place: uint32(place), Done: done, Owner: owner, Gone: !known, Former: others,
				})
			}
		}
		if places == nil {
			for place := range list {
				look(place)
			}
		}
		for _, place := range places {
			look(place)
		}
	})
	return r
}

// ownerWaiters has the calls at a shard's leader that wait until the owners of sessions change. Safe
// for concurrent use.
type ownerWaiters struct {
	mu       sync.Mutex
	byClient map[string][]waitingQuestion // by client
}

type waitingQuestion struct {
	w     *ownerWaiter
	place int
}

// ownerWaiter is one waiting call.
type ownerWaiter struct {
	list   []*shoalpb.AwaitQuestion
	places []int // questions whose sessions have changed
	wake   task.Signal
}

func newOwnerWaiters() *ownerWaiters {
	return &ownerWaiters{byClient: make(map[string][]waitingQuestion)}
}

func (o *ownerWaiters) add(list []*shoalpb.AwaitQuestion) *ownerWaiter {
	w := &ownerWaiter{list: list, wake: task.NewSignal()}
	o.mu.Lock()
	defer o.mu.Unlock()
	for place, q := range list {
		o.byClient[q.Client] = append(o.byClient[q.Client], waitingQuestion{w, place})
	}
	return w
}

func (o *ownerWaiters) remove(w *ownerWaiter) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, q := range w.list {
		kept := o.byClient[q.Client][:0:0]
		for _, x := range o.byClient[q.Client] {
			if x.w != w {
				kept = append(kept, x)
			}
		}
		if len(kept) == 0 {
			delete(o.byClient, q.Client)
		} else {
			o.byClient[q.Client] = kept
		}
	}
}

// notify wakes the calls that wait for a client's session.
func (o *ownerWaiters) notify(client string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, x := range o.byClient[client] {
		x.w.places = append(x.w.places, x.place)
		x.w.wake.Set()
	}
}

// takeChanged returns the places that have changed since the last call.
func (o *ownerWaiters) takeChanged(w *ownerWaiter) []int {
	o.mu.Lock()
	defer o.mu.Unlock()
	places := w.places
	w.places = nil
	if places == nil {
		places = []int{}
	}
	return places
}
