package outbound

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A process that is fenced may come back with another boot. Its streams rest meanwhile, and then go on with their numbers, so
// the targets still carry out each command once. Only what must not arrive any more is taken back.

// gate lets the goroutines of streams run while the process is not suspended. Safe for concurrent use.
type gate struct {
	mu     sync.Mutex
	open   context.Context // ends when the gate closes; nil while it is closed
	cancel context.CancelFunc
	opened *task.Broadcast
	inside sync.WaitGroup
}

// serve calls run whenever the gate is open, until run returns by itself or ctx ends.
func (g *gate) serve(ctx context.Context, run func(context.Context)) {
	for ctx.Err() == nil {
		opened := g.opened.Next()
		open := g.enter()
		if open == nil {
			select {
			case <-opened:
			case <-ctx.Done():
			}
			continue
		}
		run(open)
		isDone := open.Err() == nil
		if g.inside.Done(); isDone {
			return
		}
	}
}

func (g *gate) enter() context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open != nil {
		g.inside.Add(1)
	}
	return g.open
}

// unlock opens the gate until parent ends.
func (g *gate) unlock(parent context.Context) {
	g.mu.Lock()
	g.open, g.cancel = context.WithCancel(parent)
	g.mu.Unlock()
	g.opened.Wake()
}

// close returns when all calls of run have returned.
func (g *gate) close() {
	g.mu.Lock()
	g.open = nil
	g.cancel()
	g.mu.Unlock()
	g.inside.Wait()
}

// Suspend stops sending and receiving. Commands and messages can still be queued.
func (p *Streams) Suspend() { p.gate.close() }

// Continue ends Suspend. The process has the given boot now. It must have had no lease since Suspend.
//
// Publishes whose CommandQueue is void, and the forwards of the links in void, fail unless they have arrived. So do all
// volatile messages: their clients may have published newer ones elsewhere.
func (p *Streams) Continue(boot uint64, void map[Answerer]bool) {
	p.present.Store(boot)
	p.Routes.noteClaim()
	for _, g := range p.groups.All {
		g.source.rejoin(boot)
		g.feed.dropQueued(func(*volatileMessage) bool { return true })
	}
	p.mu.Lock()
	forwarders := maps.Clone(p.forwarders)
	p.mu.Unlock()
	for _, f := range forwarders {
		f.takeBack(void)
	}
	p.gate.unlock(p.Tasks.Context())
}

// Void makes Streams.Continue take back the commands of q. Safe for concurrent use.
func (q *CommandQueue) Void() { q.isVoid.Store(true) }

// rejoin prepares the source for another boot. Its goroutine rests.
func (s *source) rejoin(boot uint64) {
	s.isFenced, s.inflight.boot = false, boot
	s.failingSince.Store(0)
	void := s.backlog.takeVoid()
	for _, b := range s.inflight.list {
		void = append(void, b.rewrite(boot, s.view.KnownFence())...)
	}
	for _, c := range void {
		c.finish(nil, session.ErrNotOwner)
	}
}

// takeVoid removes the publishes of void queues.
func (b *backlog) takeVoid() (void []*Command) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queues = slices.DeleteFunc(b.queues, func(q *CommandQueue) bool {
		if !q.isVoid.Load() {
			return false
		}
		void, q.list, q.listed = append(void, q.list...), nil, false
		return true
	})
	b.waiting -= len(void)
	return void
}

// rewrite gives the batch another boot and fence number. It returns the void commands, which keep their numbers but have no
// effect any more.
func (b *batch) rewrite(boot, fence uint64) (void []*Command) {
	x := &shoalpb.Batch{}
	if err := x.UnmarshalVT(b.data); err != nil {
		panic("decode batch: " + err.Error()) // cannot fail: this node has encoded it
	}
	x.Boot, x.Fence = boot, fence
	for _, c := range b.commands {
		if c.queue != nil && c.queue.isVoid.Load() {
			x.Commands[c.n-b.first] = &shoalpb.Command{Drained: &shoalpb.Drained{}} // of no connection
			void = append(void, c)
		}
	}
	b.data, _ = x.MarshalVT() // cannot fail: no required fields
	return void
}

// takeBack drops the volatile messages, and replaces the void ones by empty ones. The forwarder's goroutine rests.
func (f *forwarder) takeBack(void map[Answerer]bool) {
	f.mu.Lock()
	waiting := f.waiting
	f.waiting, f.volatileBytes = nil, 0
	f.congestion.setSize(0)
	f.mu.Unlock()
	for _, b := range slices.Concat(f.inflight, waiting) {
		f.dropVolatiles(b)
		b.volatileCount, b.volatiles, b.order, b.resent = 0, nil, nil, true
		b.takeBack(void)
	}
	f.mu.Lock()
	f.waiting = append(waiting, f.waiting...)
	f.mu.Unlock()
}

func (b *forwardBatch) takeBack(void map[Answerer]bool) {
	r := &shoalpb.ForwardRequest{}
	_ = r.UnmarshalVT(b.encoded) // never fails: this node has encoded it
	for i, m := range b.messages {
		if !void[m.answerer] {
			continue
		}
		r.Messages[i], b.messages[i] = &shoalpb.Message{}, forwardedMessage{done: func(error) {}}
		m.finish(session.ErrNotOwner)
	}
	b.encoded = appendFields(nil, r)
}

// Resend sends all routes again, because a fence has removed them.
func (o *ownRoutes) Resend() {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := &routeChanges{owner: o, result: &changeResult{}}
	for filter, r := range o.byFilter {
		r.result = c.result
		o.byFilter[filter] = r
		c.add(filter, r)
	}
	c.send()
}
