package outbound

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	peerpb "github.com/shoalmq/shoal/proto/peer"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/sender"
	"github.com/shoalmq/shoal/cluster/stream"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// feedClient fetches queue entries from one shard's leader, for the durable sessions that are
// connected to this node. The leader has no state that could be lost. After a change of
// leader, the client asks for all sessions again, starting after the last seq that it has
// received.
type feedClient struct {
	p     *Streams
	group uint32
	congestion

	mu        lockorder.Mutex[feedClient]
	links     map[string]*fetching // by client
	asks      []*shoalpb.Fetch     // to send on the current stream
	volatiles volatiles
	lowered   lowered
	term      uint64
	// moved: slots have moved, so other shards may have some of the sessions.
	moved bool
	over  bool // run has ended
	wake  task.Signal

	// Owned by run:
	leader peers.Search
	first  bool // nothing has been sent on this stream
	// sent counts the QoS 0 messages sent on this stream, taken those that the leader has
	// confirmed. awaited are those of them that somebody waits for.
	sent, taken uint64
	awaited     []awaitedMessage
}

// awaitedMessage is a QoS 0 message with its number on the stream.
type awaitedMessage struct {
	number uint64
	done   func(error)
}

type fetching struct {
	l     fetcher
	conn  uint64
	after uint64
}

// fetcher is a connection whose session is fetched. It also receives the notices about the
// session.
type fetcher interface {
	Name() (client string, conn uint64)
	IsOpen() bool
	Deliver([]session.Delivery)
	Superseded()
	IsReplaying() bool
	Replayed()
	Recorded(id uint16, refused bool)
	Completed(id uint16)
}

func newFeedClient(p *Streams, group uint32) *feedClient {
	return &feedClient{
		p: p, group: group, links: make(map[string]*fetching), wake: task.NewSignal(), leader: peers.NewSearch(p.N.Peers, group),
	}
}

// Attach begins to fetch the session of l, unless a later connection of the client has begun to.
func (f *feedClient) Attach(l fetcher) {
	client, conn := l.Name()
	f.mu.Lock()
	if x := f.links[client]; x != nil && x.conn > conn {
		f.mu.Unlock()
		return
	}
	f.links[client] = &fetching{l: l, conn: conn}
	f.asks = append(f.asks, &shoalpb.Fetch{Client: client, Conn: conn})
	f.moved = f.moved || f.p.ShardOf(SlotOf(client)) != f.group // just now, after the caller looked
	f.mu.Unlock()
	f.wake.Set()
}

// AskReplayed asks the leader to repeat the notice that a replay has ended. The first notice
// may have come before the leader knew which node to send it to.
func (f *feedClient) AskReplayed(client string, conn uint64) {
	f.mu.Lock()
	if x := f.links[client]; x != nil && x.conn == conn {
		f.asks = append(f.asks, &shoalpb.Fetch{Client: client, Conn: conn, After: x.after, Replaying: true})
	}
	f.mu.Unlock()
	f.wake.Set()
}

// report tells the leader that a connection has sent all its entries up to seq. It returns false if this shard does not
// have the session.
func (f *feedClient) report(client string, conn, seq uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	x := f.links[client]
	if x == nil || x.conn != conn {
		return false
	}
	f.asks = append(f.asks, &shoalpb.Fetch{Client: client, Conn: conn, After: x.after, Sent: seq})
	f.wake.Set()
	return true
}

func (f *feedClient) Detach(l fetcher) {
	client, conn := l.Name()
	f.mu.Lock()
	if x := f.links[client]; x != nil && x.conn == conn {
		delete(f.links, client)
		f.asks = append(f.asks, &shoalpb.Fetch{Client: client, Conn: conn, Gone: true})
	}
	f.mu.Unlock()
	f.wake.Set()
}

// Volatile sends a message with QoS 0, or for QoS 0 subscriptions, to the shard's leader. If
// it does not fit into the queue, it is dropped and counted. done, if not nil, is called when the
// leader has passed m on, or will never get it.
func (f *feedClient) Volatile(m *shoalpb.Message, picks []*shoalpb.Pick, done func(error)) {
	v := volatileMessage{m: m, picks: picks, done: done, key: loweredKey(m)}
	if done != nil && f.p.N.View.Format() < stream.FormatOrder { // the leader may not answer for long: see Owed
		v.end(f.p.ended())
		v.done = nil
	}
	f.mu.Lock()
	why := ""
	switch {
	case f.over:
	case v.done != nil && f.volatiles.contact.isHopeless():
		why = "leader_moved"
	case f.volatiles.add(v):
		f.lowered.add(v.key)
		f.weigh(f.volatiles.bytes)
		f.mu.Unlock()
		f.wake.Set()
		return
	default:
		why = "volatile_full"
	}
	f.mu.Unlock()
	if why != "" {
		f.p.N.Lose(why, m)
	}
	v.end(f.p.ended())
}

// resume is called when slots may have moved to other shards.
func (f *feedClient) resume() {
	f.mu.Lock()
	f.moved = true
	f.mu.Unlock()
	f.wake.Set()
}

// handOver gives the sessions that other shards have now to their feeds. Only run's goroutine calls
// it, so no delivery from this shard is under way.
func (f *feedClient) handOver() {
	f.mu.Lock()
	var gone []*fetching
	if f.moved {
		f.moved = false
		for client, x := range f.links {
			if f.p.ShardOf(SlotOf(client)) != f.group {
				gone = append(gone, x)
				delete(f.links, client)
				f.asks = append(f.asks, &shoalpb.Fetch{Client: client, Conn: x.conn, Gone: true})
			}
		}
	}
	f.mu.Unlock()
	for _, x := range gone {
		client, _ := x.l.Name()
		f.p.Feed(f.p.ShardOf(SlotOf(client))).adopt(client, x)
	}
}

// adopt goes on with a session that another shard had.
func (f *feedClient) adopt(client string, x *fetching) {
	f.mu.Lock()
	if later := f.links[client]; later == nil || later.conn < x.conn {
		f.links[client] = x
		f.asks = append(f.asks, &shoalpb.Fetch{Client: client, Conn: x.conn, After: x.after, Replaying: x.l.IsReplaying()})
	}
	f.mu.Unlock()
	f.wake.Set()
	if !x.l.IsOpen() { // it has closed meanwhile
		f.Detach(x.l)
	}
}

// run keeps a stream to the shard's leader.
func (f *feedClient) run(ctx context.Context) {
	sender.Run(ctx, f, peers.ToFeed)
	f.mu.Lock()
	f.over = true
	left := f.volatiles.list
	f.volatiles = volatiles{}
	f.mu.Unlock()
	for _, v := range left {
		v.end(f.p.ended())
	}
}

// Wait implements sender.Stream. It waits until there is something to fetch or to send. A leader that is
// not waited for any more is looked for all the time.
func (f *feedClient) Wait(ctx context.Context) bool {
	for ctx.Err() == nil {
		f.handOver()
		f.mu.Lock()
		some := len(f.links) > 0 || len(f.volatiles.list) > 0 || f.volatiles.contact.isHopeless()
		if !some {
			f.volatiles.contact.made() // nobody looks for it
		}
		f.mu.Unlock()
		if some {
			return true
		}
		select {
		case <-f.wake:
		case <-ctx.Done():
		}
	}
	return false
}

// Dial implements sender.Stream.
func (f *feedClient) Dial(ctx context.Context) (leader.FeedPipe, error) {
	n := f.p.N
	if g := n.Replicas.Get(f.group); g != nil && g.Leads() {
		f.leader.Here()
		return n.Leads.OpenFeed(ctx, f.group)
	}
	pipe, err := peers.DialLeader(ctx, &f.leader, leader.FeedLinger, func(ctx context.Context, p peerpb.PeerClient) (grpc.BidiStreamingClient[shoalpb.FeedRequest, shoalpb.FeedReply], error) {
		return p.Feed(n.Peers.Numbered(ctx))
	})
	return &remoteFeed{pipe}, err
}

// Begin implements sender.Stream. It asks for every session again, after the last entry
// received.
func (f *feedClient) Begin() {
	f.sent, f.taken, f.first = 0, 0, true
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asks = f.asks[:0]
	for client, x := range f.links {
		f.asks = append(f.asks, &shoalpb.Fetch{Client: client, Conn: x.conn, After: x.after, Replaying: x.l.IsReplaying()})
	}
}

// Wake implements sender.Stream.
func (f *feedClient) Wake() <-chan struct{} { return f.wake }

// Next implements sender.Stream. The first request on a stream may be empty; it names the
// group and this process. A later empty one asks the leader how many messages it has taken.
func (f *feedClient) Next() (*shoalpb.FeedRequest, bool) {
	f.handOver()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.first && f.lowered.takeAsk() {
		return &shoalpb.FeedRequest{Group: f.group, Node: f.p.N.Peers.Node(), Boot: f.p.boot}, true
	}
	if !f.first && len(f.asks)+len(f.volatiles.list) == 0 {
		return nil, false
	}
	req := &shoalpb.FeedRequest{
		Group: f.group, Node: f.p.N.Peers.Node(), Boot: f.p.boot, Fetches: f.asks, Reports: f.first,
	}
	f.first = false
	list := f.volatiles.take()
	if len(list) > 0 {
		f.took(f.volatiles.bytes)
	}
	for i, v := range list {
		f.lowered.send(f.sent+uint64(i)+1, v.key)
		if v.done != nil {
			f.awaited = append(f.awaited, awaitedMessage{f.sent + uint64(i) + 1, v.done})
		}
	}
	req.Volatiles, req.Picks = split(list)
	if len(req.Volatiles) > 0 {
		req.Fence = f.p.N.View.KnownFence()
	}
	f.asks = nil
	f.sent += uint64(len(req.Volatiles))
	return req, true
}

// Take implements sender.Stream.
func (f *feedClient) Take(w leader.FeedWord) error {
	f.taken = w.Taken
	f.release(w.Taken)
	if !w.NotLeader && !f.newest(w.Term) { // a deposed leader: only its QoS 0 messages are lost
		for _, s := range w.Sessions {
			f.lose("leader_moved", s.Client, s.Entries)
		}
		if !f.leader.IsRemote() { // this node has led, and does not know yet that this is over
			return peers.NotLeading("")
		}
		return nil
	}
	for _, s := range w.Sessions {
		f.deliver(s.Client, s.Conn, s.Entries)
	}
	for _, notice := range w.Notices {
		f.notice(notice)
	}
	if w.NotLeader {
		return peers.NotLeading(w.Leader)
	}
	return nil
}

// Owed implements sender.Stream. Leaders of builds before format 2 send nothing while they
// have no entries.
func (f *feedClient) Owed() bool {
	return f.leader.IsRemote() && f.p.N.View.Format() >= stream.FormatOrder
}

// Tick implements sender.Stream.
func (f *feedClient) Tick() {}

// Left implements sender.Stream. A leader on this node counts the messages that it loses
// itself.
func (f *feedClient) Left(err error) time.Duration {
	if f.leader.IsRemote() && f.sent > f.taken {
		f.p.N.Dropped.WithLabelValues("leader_moved").Add(float64(f.sent - f.taken)) // some may have been delivered
	}
	f.release(f.sent)
	f.sent, f.taken = 0, 0
	f.leader.Left(err)
	f.mu.Lock()
	f.volatiles.contact.broken()
	hopeless := f.volatiles.contact.isHopeless()
	f.mu.Unlock()
	if hopeless {
		f.giveUp(func(v *volatileMessage) bool { return v.done != nil })
	}
	return 0
}

// giveUp drops the queued messages that which selects, because somebody waits for them and the leader is out of reach.
func (f *feedClient) giveUp(which func(*volatileMessage) bool) {
	f.mu.Lock()
	late := f.volatiles.drop(which)
	for _, v := range late {
		f.lowered.remove(v.key)
	}
	f.mu.Unlock()
	for _, v := range late {
		f.p.N.Lose("leader_moved", v.m)
		v.end(nil)
	}
}

// release ends the wait for the QoS 0 messages of this stream up to a number.
func (f *feedClient) release(last uint64) {
	if f.lowered.some.Load() {
		f.mu.Lock()
		f.lowered.release(last)
		f.mu.Unlock()
	}
	for len(f.awaited) > 0 && f.awaited[0].number <= last {
		f.awaited[0].done(f.p.ended())
		f.awaited[0], f.awaited = awaitedMessage{}, f.awaited[1:]
	}
}

// lose counts and records the QoS 0 messages among entries. The shard has the others.
func (f *feedClient) lose(reason, client string, entries []session.Delivery) {
	for i := range entries {
		if e := &entries[i]; e.Seq == 0 {
			leader.Lose(f.p.N.Dropped, f.p.N.Events, reason, client, e.Message)
		}
	}
}

// newest returns false for replies of a leader that has a successor. Others show that there is contact.
func (f *feedClient) newest(term uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if term < f.term {
		return false
	}
	f.term = term
	f.volatiles.contact.made()
	return true
}

// find returns the link of this connection, nil if there is none.
func (f *feedClient) find(client string, conn uint64) *fetching {
	f.mu.Lock()
	defer f.mu.Unlock()
	if x := f.links[client]; x != nil && x.conn == conn {
		return x
	}
	return nil
}

// deliver passes entries to their connection. Only run's goroutine calls it.
func (f *feedClient) deliver(client string, conn uint64, entries []session.Delivery) {
	x := f.find(client, conn)
	if x == nil {
		f.lose("session_detached", client, entries)
		return
	}
	f.mu.Lock()
	for _, e := range entries {
		x.after = max(x.after, e.Seq)
	}
	f.mu.Unlock()
	x.l.Deliver(entries)
}

func (f *feedClient) notice(n *shoalpb.Notice) {
	x := f.find(n.Client, n.Conn)
	if x == nil {
		return
	}
	if n.Superseded {
		x.l.Superseded()
	}
	if n.Replayed {
		x.l.Replayed()
	}
	for _, id := range n.Recorded {
		x.l.Recorded(uint16(id), false)
	}
	for _, id := range n.Refused {
		x.l.Recorded(uint16(id), true)
	}
	for _, id := range n.Completed {
		x.l.Completed(uint16(id))
	}
}
