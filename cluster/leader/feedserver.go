package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// feeds sends nodes what the shard has for their connections. Safe for concurrent use; the
// lock of a nodeFeed may be taken while mu is held.
type feeds struct {
	*core

	mu    lockorder.Mutex[feeds]
	nodes map[*nodeFeed]struct{}
	// held has the QoS 0 deliveries that no node has fetched yet. over: the lead has ended.
	held      []heldVolatile
	heldBytes int
	over      bool
	// joining counts, by client, the Lives that are proposed but not applied.
	joining map[string]int

	// overdue is the last transfer whose end the shard did not learn of in time: see knowsSlots.
	overdue atomic.Uint64

	// replacing guards latest and numbers, and is taken before any other lock. latest ends the last stream of each node.
	replacing sync.Mutex
	latest    map[string]func()
	numbers   map[routing.Process]peers.StreamNumber // of the last stream of each process
}

// replace makes s the only feed of a node. A node leaves a stream that is stuck, and opens another one. What still
// arrives on the former must not follow newer messages. replace returns false if the node has left s already.
func (l *feeds) replace(ctx context.Context, from routing.Process, s *nodeFeed, cancel func()) bool {
	l.replacing.Lock()
	defer l.replacing.Unlock()
	node, number := from.Node, l.numbers[from]
	if !number.Advance(peers.NumberOf(ctx)) {
		return false
	}
	if end := l.latest[node]; end != nil {
		if ctx.Err() != nil {
			return false
		}
		end()
	}
	if l.latest == nil {
		l.latest, l.numbers = make(map[string]func()), make(map[routing.Process]peers.StreamNumber)
	}
	l.numbers[from] = number
	l.latest[node] = func() {
		cancel()
		l.rest(s)
	}
	return true
}

// request handles a request from a node. It returns false if the node's feed is closed.
func (l *feeds) request(s *nodeFeed, r *shoalpb.FeedRequest) (taken bool) {
	s.receiving.Lock()
	defer s.receiving.Unlock()
	s.mu.Lock()
	if s.over {
		s.mu.Unlock()
		return false
	}
	s.reports = s.reports || r.Reports
	s.awaited = s.awaited || s.taken > 0 && len(r.Fetches)+len(r.Volatiles) == 0 // an empty request asks for taken
	s.mu.Unlock()
	l.ask(s, r.Fetches)
	s.wake.Set()
	l.tellReplayed(s, r.Fetches)
	if len(r.Volatiles) == 0 {
		return true
	}
	l.spread(r)
	s.took(r.Volatiles)
	s.wake.Set()
	return true
}

// knowsSlots waits until the shard knows which sessions it had when a node with this fence number sent
// messages. Only a shard that pauses may not know it: the node has learned earlier that the transfer is
// over. Until the shard learns it too, two shards have the sessions that were to move, and both would
// deliver. knowsSlots returns false if this takes longer than SettleAsk, or the lead ends. Then it does
// not wait for the end of the same transfer again, because the node's feed stands still meanwhile.
func (l *feeds) knowsSlots(fence uint64) bool {
	for end := time.Now().Add(SettleAsk); ; task.Pause(l.tasks.Context(), settlePace) {
		transfer := uint64(0)
		l.g.Read(func(m *Machine) {
			if m.FenceNumber() < fence {
				transfer, _ = m.Pause()
			}
		})
		switch {
		case transfer == 0:
			return true
		case l.tasks.Context().Err() != nil || l.overdue.Load() == transfer:
			return false
		case time.Now().After(end):
			l.overdue.Store(transfer)
			return false
		}
	}
}

// spread delivers messages with QoS 0, or for QoS 0 subscriptions, to the feeds of the
// matching sessions. It does so in portions, and waits for congested feeds before each.
func (l *feeds) spread(r *shoalpb.FeedRequest) {
	of := routing.PicksOf(r.Picks)
	for next := 0; next < len(r.Volatiles); next = l.spreadFrom(next, r.Volatiles, &of) {
		l.awaitRoom()
		// A process that was frozen may have been declared dead since its stream was opened. Its clients have
		// published newer messages elsewhere.
		if l.view.IsFenced(routing.Process{Node: r.Node, Boot: r.Boot}) || !l.knowsSlots(r.Fence) {
			l.lose("", r.Volatiles[next:]...)
			return
		}
	}
}

// spreadFrom delivers messages from an index on, until the deliveries have portionBytes. It returns the next index.
func (l *feeds) spreadFrom(next int, messages []*shoalpb.Message, of *routing.PicksOf) int {
	var all []shard.Volatile
	type miss struct {
		pick *shoalpb.Pick
		m    *shoalpb.Message
	}
	var missed []miss
	joining := l.joiningNow() // before the shard is read: see join
	l.g.Read(func(m *Machine) {
		for size := 0; next < len(messages) && size < portionBytes; next++ {
			msg := messages[next]
			for _, p := range m.MatchVolatile(msg, of.At(next), func(v shard.Volatile) bool {
				all, size = append(all, v), size+volatileBytes(&v)
				return true
			}) {
				missed = append(missed, miss{p, msg})
			}
		}
	})
	l.hand(l.join(all, joining))
	for _, o := range missed {
		l.miss(o.pick, o.m)
	}
	return next
}

// miss handles a QoS 0 message that found no member of its Shared Subscription here. If it has
// been to other members already, it is passed on to the next, because the directory still
// counts the members here.
func (l *feeds) miss(p *shoalpb.Pick, m *shoalpb.Message) {
	if len(p.Passed)+len(p.Without) == 0 {
		l.c.lose("no_member", "", m)
		return
	}
	l.c.Processes.Refused(shard.Without(&shoalpb.Target{Group: l.g.ID()}, p), m)
}

func (l *feeds) eachNode(f func(*nodeFeed)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s := range l.nodes {
		s.mu.Lock()
		f(s)
		some := s.hasSome()
		s.mu.Unlock()
		if some {
			s.wake.Set()
		}
	}
}

func (l *feeds) enter(s *nodeFeed) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nodes[s] = struct{}{}
}

func (l *feeds) leave(s *nodeFeed) {
	l.mu.Lock()
	delete(l.nodes, s)
	s.mu.Lock()
	left := s.volatiles
	s.volatiles, s.volume = nil, 0
	s.mu.Unlock()
	l.mu.Unlock()
	for _, v := range left {
		l.lose(v.Client, v.Message)
	}
}

// more waits until a node's feed has something to send, or beat ticks. It returns false when
// ctx or the lead ends.
func (l *feeds) more(ctx context.Context, s *nodeFeed, beat <-chan time.Time) bool {
	for {
		s.mu.Lock()
		some := s.hasSome()
		s.mu.Unlock()
		if some {
			return true
		}
		select {
		case <-s.wake:
		case <-beat:
			return true
		case <-ctx.Done():
			return false
		case <-l.tasks.Context().Done():
			return false
		}
	}
}

// rest closes a node's feed when the lead has ended or the feed is replaced, after the request that is being handled. So
// s.taken does not change any more. It reports whether QoS 0 deliveries are left: they are sent before
// the stream ends.
func (l *feeds) rest(s *nodeFeed) bool {
	s.receiving.Lock()
	defer s.receiving.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.nodes, s)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over = true
	return len(s.volatiles) > 0
}

// localFeed is the feed from a leader to its own node.
type localFeed struct {
	l   *feeds
	s   *nodeFeed
	ctx context.Context
}

// OpenFeed opens a feed from a shard that this node leads.
func (x *Leads) OpenFeed(ctx context.Context, group uint32) (FeedPipe, error) {
	lead := x.of(group)
	if lead == nil {
		return nil, raftgroup.ErrNotLeader
	}
	f := &localFeed{l: lead.feeds, s: newNodeFeed(), ctx: ctx}
	lead.feeds.enter(f.s)
	return f, nil
}

// Send implements sender.Pipe.
func (x *localFeed) Send(r *shoalpb.FeedRequest) error {
	if !x.l.request(x.s, r) {
		x.l.lose("", r.Volatiles...)
	}
	return nil
}

// Recv implements sender.Pipe. It fails when the lead has ended.
func (x *localFeed) Recv() (FeedWord, error) {
	if x.l.more(x.ctx, x.s, nil) || x.l.rest(x.s) {
		return FeedWord{feedPage: x.l.next(x.s), Term: x.l.term}, nil
	}
	return FeedWord{}, raftgroup.ErrNotLeader
}

// Close implements sender.Pipe.
func (x *localFeed) Close() { x.l.leave(x.s) }

// ServeFeed serves a feed to another node.
func (x *Leads) ServeFeed(stream grpc.BidiStreamingServer[shoalpb.FeedRequest, shoalpb.FeedReply]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	lead := x.of(first.Group)
	if lead == nil || x.view.IsFenced(routing.Process{Node: first.Node, Boot: first.Boot}) {
		return stream.Send(&shoalpb.FeedReply{NotLeader: true, Leader: x.c.Peers.Hint(first.Group)})
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	l, s := lead.feeds, newNodeFeed()
	l.enter(s)
	defer l.leave(s)
	if !l.replace(ctx, routing.Process{Node: first.Node, Boot: first.Boot}, s, cancel) {
		return ctx.Err()
	}
	go func() {
		defer cancel()
		for r, err := first, error(nil); err == nil; r, err = stream.Recv() {
			l.request(s, r)
		}
	}()
	beat := time.NewTicker(feedBeat)
	defer beat.Stop()
	for l.more(ctx, s, beat.C) {
		if err := stream.Send(l.next(s).encode(l.term)); err != nil {
			return err
		}
		beat.Reset(feedBeat)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for l.rest(s) {
		if err := stream.Send(l.next(s).encode(l.term)); err != nil {
			return err
		}
	}
	return stream.Send(&shoalpb.FeedReply{NotLeader: true, Leader: x.c.Peers.Hint(first.Group), Taken: s.taken})
}
