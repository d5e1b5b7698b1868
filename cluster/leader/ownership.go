package leader

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ownership answers which connections have the shard's sessions, to openings that wait for
// one.
type ownership struct {
	*core
	owners *owners
}

// runFormer asks processes to end former owners of sessions, once a second, if they have
// remained for a second. The process of the new connection asks first, but may itself be gone.
func (l *ownership) runFormer(ctx context.Context) {
	before := map[uint64]bool{}
	for {
		select {
		case <-task.NextBeat(time.Second):
		case <-ctx.Done():
			return
		}
		now := map[uint64]bool{}
		late := map[routing.Process][]*shoalpb.Connection{}
		l.g.Read(func(m *Machine) {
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
				if err := l.c.Processes.EndConnections(ctx, id, list); err != nil {
					l.g.Log().Debug("ask a process to end connections", "peer", id.Node, "connections", len(list), "err", err)
				}
			})
		}
		wg.Wait()
	}
}

// await answers when one of the questions is decided, or after TakeoverAsk.
func (l *ownership) await(ctx context.Context, req *shoalpb.AwaitRequest) *shoalpb.AwaitReply {
	list := req.List
	if len(list) == 0 { // the peer has an older build
		list = []*shoalpb.AwaitQuestion{{Client: req.Client, Conn: req.Conn}}
	}
	for _, q := range list {
		if l.g.Applied() < max(q.Index, shard.OpenIndex(q.Conn)) { // deposed without knowing
			return &shoalpb.AwaitReply{NotLeader: true}
		}
	}
	w := l.owners.wait(list)
	defer l.owners.leave(w)
	reply := l.answer(list, nil, false)
	t := time.NewTimer(TakeoverAsk)
	defer t.Stop()
	for over := false; len(reply.Answers) == 0 && !over; {
		select {
		case <-w.wake:
			reply = l.answer(list, l.owners.changed(w), false)
		case <-t.C:
			reply, over = l.answer(list, nil, true), true
		case <-ctx.Done():
			over = true
		case <-l.tasks.Context().Done():
			return &shoalpb.AwaitReply{NotLeader: true}
		}
	}
	if len(req.List) == 0 && len(reply.Answers) > 0 {
		a := reply.Answers[0]
		reply.Done, reply.Owner, reply.Former = a.Done, !a.Gone, a.Former
	}
	return reply
}

// answer answers the questions at the given places of the list, or all if places is nil.
// Unless open is set, it leaves out those that are not decided.
func (l *ownership) answer(list []*shoalpb.AwaitQuestion, places []int, open bool) *shoalpb.AwaitReply {
	r := &shoalpb.AwaitReply{Listed: true}
	l.g.Read(func(s *Machine) {
		r.Fence = s.FenceNumber()
		look := func(place int) {
			q := list[place]
			if !s.Owns(q.Client) { // the node asks the shard that has the session now
				return
			}
			others, owner, known := s.Others(q.Client, q.Conn)
			if done := len(others) == 0; done || !owner || open {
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

// owners has the calls at a shard's leader that wait until the owners of sessions change. Safe
// for concurrent use.
type owners struct {
	mu sync.Mutex
	of map[string][]ownersPlace // by client
}

type ownersPlace struct {
	w     *ownersWait
	place int
}

// ownersWait is one waiting call.
type ownersWait struct {
	list   []*shoalpb.AwaitQuestion
	places []int // questions whose sessions have changed
	wake   task.Signal
}

func newOwners() *owners { return &owners{of: make(map[string][]ownersPlace)} }

func (o *owners) wait(list []*shoalpb.AwaitQuestion) *ownersWait {
	w := &ownersWait{list: list, wake: task.NewSignal()}
	o.mu.Lock()
	defer o.mu.Unlock()
	for place, q := range list {
		o.of[q.Client] = append(o.of[q.Client], ownersPlace{w, place})
	}
	return w
}

func (o *owners) leave(w *ownersWait) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, q := range w.list {
		kept := o.of[q.Client][:0:0]
		for _, x := range o.of[q.Client] {
			if x.w != w {
				kept = append(kept, x)
			}
		}
		if len(kept) == 0 {
			delete(o.of, q.Client)
		} else {
			o.of[q.Client] = kept
		}
	}
}

// change wakes the calls that wait for a client's session.
func (o *owners) change(client string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, x := range o.of[client] {
		x.w.places = append(x.w.places, x.place)
		x.w.wake.Set()
	}
}

// changed returns the places that have changed since the last call.
func (o *owners) changed(w *ownersWait) []int {
	o.mu.Lock()
	defer o.mu.Unlock()
	places := w.places
	w.places = nil
	if places == nil {
		places = []int{}
	}
	return places
}
