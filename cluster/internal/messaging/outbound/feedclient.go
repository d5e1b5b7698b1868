package outbound

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/drops"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// feedClient is the stream between this process and one shard's leader. It fetches queue entries and notices
// for the durable sessions that are connected here, and carries volatile messages to the shard's
// subscribers. The leader keeps no state for it that could be lost: after a change of leader, the client
// asks for each session again, starting after the last seq that it has received.
type feedClient struct {
	// Immutable.
	from   origin
	group  uint32
	slots  *slotTable
	feedOf func(group uint32) *feedClient // returns the feed that takes over a session whose slot has moved
	wake   task.Signal
	// commitTime is that of this process's commands to the shard, which carry the clients' acknowledgements.
	commitTime func() session.CommitTime

	congestion congestion // safe for concurrent use

	// Guarded by mu.
	mu         lockorder.Mutex[feedClient]
	sessions   map[string]*fetchedSession // by client
	fetches    []*shoalpb.Fetch           // fetches to send on the current stream
	volatiles  volatileQueue
	positions  feedPositions
	downgraded downgraded
	term       uint64 // the highest of a leader that has answered
	moved      bool   // slots have moved, so other shards may have some of the sessions
	closed     bool   // finish was called

	// Owned by the goroutine of run.
	leader peers.Search
	first  bool // nothing has been sent on this stream
	// isGuess: the other end has not answered yet. It may have lost the lead long ago, and volatile messages are sent only once.
	isGuess bool
	// sent counts the volatile messages sent on this stream, taken those that the leader has confirmed.
	sent, taken uint64
	awaited     []awaitedMessage // unconfirmed, in order
}

// awaitedMessage is a volatile message that a publisher waits for, with its number on the stream.
type awaitedMessage struct {
	number uint64
	done   func(error)
}

// fetchedSession is a session that a feed serves. The lock of that feed guards after, values and absent.
type fetchedSession struct {
	link  fetcher
	conn  uint64
	after uint64 // the highest seq that has arrived
	// values is the number of the last retained message with QoS 0 that has arrived.
	values uint64
	// absent is that of the last AskAbsent.
	absent func(seq uint64)
}

// resumeRequest asks a leader to go on after the entries that have arrived.
func (x *fetchedSession) resumeRequest(client string) *shoalpb.Fetch {
	return &shoalpb.Fetch{Client: client, Conn: x.conn, After: x.after, Values: x.values, Replaying: x.link.AwaitsRetained()}
}

// fetcher is a connection whose session is fetched. It also receives the notices about the
// session.
type fetcher interface {
	Name() (client string, conn uint64)
	IsOpen() bool
	Deliver([]session.Delivery)
	Superseded()
	// MissedValue ends the connection, because it has missed a retained message for good.
	MissedValue()
	AwaitsRetained() bool
	RetainedSent()
	Recorded(id uint16, refused bool)
	Completed(id uint16)
}

func newFeedClient(from origin, group uint32, slots *slotTable, feedOf func(group uint32) *feedClient, commitTime func() session.CommitTime) *feedClient {
	return &feedClient{
		from: from, group: group, slots: slots, feedOf: feedOf, commitTime: commitTime, wake: task.NewSignal(),
		sessions: make(map[string]*fetchedSession), leader: peers.NewSearch(from.node.Peers, group),
	}
}

// IsCongested reports whether publishers of QoS 0 messages should wait for this stream.
func (f *feedClient) IsCongested() bool { return f.congestion.isCongested() }

// Attach begins to fetch the session of l, unless a later connection of the client has begun to.
func (f *feedClient) Attach(l fetcher) {
	client, conn := l.Name()
	f.mu.Lock()
	if x := f.sessions[client]; x != nil && x.conn > conn {
		f.mu.Unlock()
		return
	}
	f.sessions[client] = &fetchedSession{link: l, conn: conn}
	f.fetches = append(f.fetches, &shoalpb.Fetch{Client: client, Conn: conn})
	f.moved = f.moved || f.slots.shardOfClient(client) != f.group // the slot may have just moved
	f.mu.Unlock()
	f.wake.Set()
}

// AskRetainedSent asks the leader to repeat the notice that a retained send has ended. The first notice
// may have come before the leader knew which node to send it to.
func (f *feedClient) AskRetainedSent(client string, conn uint64) {
	f.mu.Lock()
	if x := f.findLocked(client, conn); x != nil {
		f.fetches = append(f.fetches, &shoalpb.Fetch{Client: client, Conn: conn, After: x.after, Values: x.values, Replaying: true})
	}
	f.mu.Unlock()
	f.wake.Set()
}

// AskAbsent asks the leader whether the entry seq can still come. If not, absent is called with it. The answer may be lost.
func (f *feedClient) AskAbsent(client string, conn, seq uint64, absent func(seq uint64)) {
	f.mu.Lock()
	if x := f.findLocked(client, conn); x != nil {
		x.absent = absent
		f.fetches = append(f.fetches, &shoalpb.Fetch{Client: client, Conn: conn, After: x.after, Values: x.values, Awaits: seq})
	}
	f.mu.Unlock()
	f.wake.Set()
}

// report tells the leader that a connection has sent all its entries up to seq. It returns false if this
// feed does not serve the connection.
func (f *feedClient) report(client string, conn, seq uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	x := f.findLocked(client, conn)
	if x == nil {
		return false
	}
	f.fetches = append(f.fetches, &shoalpb.Fetch{Client: client, Conn: conn, After: x.after, Values: x.values, Sent: seq})
	f.wake.Set()
	return true
}

// Detach stops fetching the session of l, unless a later connection of the client has attached.
func (f *feedClient) Detach(l fetcher) {
	client, conn := l.Name()
	f.mu.Lock()
	if f.findLocked(client, conn) != nil {
		delete(f.sessions, client)
		f.fetches = append(f.fetches, &shoalpb.Fetch{Client: client, Conn: conn, Gone: true})
	}
	f.mu.Unlock()
	f.wake.Set()
}

// Volatile sends a message with QoS 0, or for QoS 0 subscriptions, to the shard's leader. If
// it does not fit into the queue, it is dropped and counted. done, if not nil, is called when the
// leader has passed m on, or will never get it.
func (f *feedClient) Volatile(m *shoalpb.Message, picks []*shoalpb.Pick, done func(error)) {
	v := volatileMessage{m: m, picks: picks, done: done, key: downgradeKey(m)}
	f.mu.Lock()
	f.positions.queued++
	v.position = f.positions.queued
	var why loss.Reason
	switch {
	case f.closed:
	case v.done != nil && f.volatiles.reachability.isUnreachable():
		why = loss.LeaderMoved
	case f.volatiles.add(v):
		f.downgraded.add(v.key)
		f.congestion.setSize(f.volatiles.bytes)
		f.mu.Unlock()
		f.wake.Set()
		return
	default:
		why = loss.VolatileFull
	}
	f.mu.Unlock()
	if why != "" {
		f.from.node.lose(why, m)
	}
	v.finish(f.from.undeliveredError())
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
	var gone []*fetchedSession
	if f.moved {
		f.moved = false
		for client, x := range f.sessions {
			if f.slots.shardOfClient(client) != f.group {
				gone = append(gone, x)
				delete(f.sessions, client)
				f.fetches = append(f.fetches, &shoalpb.Fetch{Client: client, Conn: x.conn, Gone: true})
			}
		}
	}
	f.mu.Unlock()
	for _, x := range gone {
		client, _ := x.link.Name()
		f.feedOf(f.slots.shardOfClient(client)).adopt(client, x)
	}
}

// adopt continues to fetch a session that another shard had.
func (f *feedClient) adopt(client string, x *fetchedSession) {
	f.mu.Lock()
	if later := f.sessions[client]; later == nil || later.conn < x.conn {
		f.sessions[client] = x
		f.fetches = append(f.fetches, x.resumeRequest(client))
	}
	f.mu.Unlock()
	f.wake.Set()
	if !x.link.IsOpen() { // it has closed meanwhile
		f.Detach(x.link)
	}
}

// run keeps a stream to the shard's leader.
func (f *feedClient) run(ctx context.Context) { streamloop.Run(ctx, f, peers.ToFeed) }

// finish ends the messages that are left, and refuses further ones.
func (f *feedClient) finish() {
	f.mu.Lock()
	f.closed = true
	left := f.volatiles.list
	f.volatiles = volatileQueue{}
	f.mu.Unlock()
	for _, v := range left {
		v.finish(f.from.undeliveredError())
	}
}

// Wait implements streamloop.Stream. It waits until there is something to fetch or to send. While the leader
// counts as unreachable it does not wait, so that the feed notices when a leader is back.
func (f *feedClient) Wait(ctx context.Context) bool {
	for ctx.Err() == nil {
		f.handOver()
		f.mu.Lock()
		needed := len(f.sessions) > 0 || len(f.volatiles.list) > 0 || f.volatiles.reachability.isUnreachable()
		if !needed {
			f.volatiles.reachability.reached() // no attempt is made, so none fails
		}
		f.mu.Unlock()
		if needed {
			return true
		}
		select {
		case <-f.wake:
		case <-ctx.Done():
		}
	}
	return false
}

// Dial implements streamloop.Stream.
func (f *feedClient) Dial(ctx context.Context) (leader.FeedPipe, error) {
	n := f.from.node
	if g := n.Replicas.Get(f.group); g != nil && g.Leads() {
		f.leader.Here()
		return n.Leads.OpenFeed(ctx, f.group)
	}
	pipe, err := peers.DialLeader(ctx, &f.leader, leader.FeedLinger, func(ctx context.Context, p peerpb.PeerClient) (grpc.BidiStreamingClient[shoalpb.FeedRequest, shoalpb.FeedReply], error) {
		return p.Feed(n.Peers.Numbered(ctx))
	})
	return &remoteFeed{pipe}, err
}

// Begin implements streamloop.Stream. It asks for every session again, after the last entry
// received.
func (f *feedClient) Begin() {
	f.sent, f.taken, f.first = 0, 0, true
	f.isGuess = f.leader.IsRemote()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fetches = f.fetches[:0]
	for client, x := range f.sessions {
		f.fetches = append(f.fetches, x.resumeRequest(client))
	}
}

// Wake implements streamloop.Stream.
func (f *feedClient) Wake() <-chan struct{} { return f.wake }

// Next implements streamloop.Stream. The first request on a stream may be empty; it names the
// group and this process. A later empty one asks the leader how many messages it has taken.
func (f *feedClient) Next() (*shoalpb.FeedRequest, bool) {
	f.handOver()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.first && (f.downgraded.takeAsk() || f.positions.takeAsk(f.sent)) {
		return &shoalpb.FeedRequest{Group: f.group, Node: f.from.node.Peers.Node(), Boot: f.from.present.Load()}, true
	}
	if !f.first && len(f.fetches) == 0 && (f.isGuess || len(f.volatiles.list) == 0) {
		return nil, false
	}
	req := &shoalpb.FeedRequest{
		Group: f.group, Node: f.from.node.Peers.Node(), Boot: f.from.present.Load(), Fetches: f.fetches, Reports: f.first,
	}
	f.first = false
	var list []volatileMessage
	if !f.isGuess {
		list = f.volatiles.take()
	}
	if len(list) > 0 {
		f.positions.sent = list[len(list)-1].position
		f.congestion.noteTaken(f.volatiles.bytes)
	}
	for i, v := range list {
		f.downgraded.send(f.sent+uint64(i)+1, v.key)
		if v.done != nil {
			f.awaited = append(f.awaited, awaitedMessage{f.sent + uint64(i) + 1, v.done})
		}
	}
	req.Volatiles, req.Picks = requestFields(list)
	if len(req.Volatiles) > 0 {
		req.Fence = f.from.node.View.KnownFence()
	}
	f.fetches = nil
	f.sent += uint64(len(req.Volatiles))
	return req, true
}

// Take implements streamloop.Stream.
func (f *feedClient) Take(w leader.FeedWord) error {
	f.taken = w.Taken
	f.confirm(w.Taken)
	if !w.NotLeader && !f.acceptTerm(w.Term) { // a deposed leader; its successor sends all but plain QoS 0 again
		for _, s := range w.Sessions {
			if s.Values == 0 {
				f.countLost(loss.LeaderMoved, s.Client, s.Entries)
			}
		}
		if !f.leader.IsRemote() { // this node does not know yet that it was deposed
			return peers.NotLeading("")
		}
		return nil
	}
	for _, s := range w.Sessions {
		f.deliver(s.Client, s.Conn, s.Entries)
	}
	f.confirmValues(w.Sessions)
	for _, notice := range w.Notices {
		f.deliverNotice(notice)
	}
	if w.NotLeader {
		return peers.NotLeading(w.Leader)
	}
	if f.isGuess {
		f.isGuess = false
		f.wake.Set()
	}
	return nil
}

// Owed implements streamloop.Stream. A leader on another node is never silent for long.
func (f *feedClient) Owed() bool {
	return f.leader.IsRemote()
}

// Tick implements streamloop.Stream.
func (f *feedClient) Tick() {}

// Left implements streamloop.Stream. A leader on this node counts the messages that it loses
// itself.
func (f *feedClient) Left(err error) time.Duration {
	if f.leader.IsRemote() && f.sent > f.taken {
		drops.Count(f.from.node.Dropped, loss.LeaderMoved, uint64(f.sent-f.taken)) // some may have been delivered
	}
	f.confirm(f.sent)
	f.sent, f.taken = 0, 0
	f.leader.Left(err)
	f.mu.Lock()
	f.volatiles.reachability.failed()
	unreachable := f.volatiles.reachability.isUnreachable()
	f.mu.Unlock()
	if unreachable {
		f.dropQueued(func(v *volatileMessage) bool { return v.done != nil })
	}
	return 0
}

// dropQueued drops and counts the queued messages that which selects. It is called when publishers wait for
// them and the leader is unreachable, and after a fence.
func (f *feedClient) dropQueued(which func(*volatileMessage) bool) {
	f.mu.Lock()
	late := f.volatiles.drop(which)
	for _, v := range late {
		f.downgraded.remove(v.key)
	}
	f.mu.Unlock()
	for _, v := range late {
		f.from.node.lose(loss.LeaderMoved, v.m)
		v.finish(nil)
	}
}

// confirm ends the wait for the volatile messages of this stream up to number last.
func (f *feedClient) confirm(last uint64) {
	if f.sent > 0 {
		f.mu.Lock()
		f.positions.confirm(last, f.sent)
		f.downgraded.confirm(last)
		f.mu.Unlock()
	}
	for len(f.awaited) > 0 && f.awaited[0].number <= last {
		f.awaited[0].done(f.from.undeliveredError())
		f.awaited[0], f.awaited = awaitedMessage{}, f.awaited[1:]
	}
}

// countLost counts the QoS 0 messages among entries as lost. The shard still has the others.
func (f *feedClient) countLost(reason loss.Reason, client string, entries []session.Delivery) {
	for i := range entries {
		if e := &entries[i]; e.Seq == 0 {
			drops.Lose(f.from.node.Dropped, f.from.node.Events, reason, client, e.Message)
		}
	}
}

// acceptTerm returns false for the term of a deposed leader. Any other reply shows that the leader is
// reachable.
func (f *feedClient) acceptTerm(term uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if term < f.term {
		return false
	}
	f.term = term
	f.volatiles.reachability.reached()
	return true
}

// find returns the session of a connection, nil if this feed does not serve it.
func (f *feedClient) find(client string, conn uint64) *fetchedSession {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.findLocked(client, conn)
}

func (f *feedClient) findLocked(client string, conn uint64) *fetchedSession {
	if x := f.sessions[client]; x != nil && x.conn == conn {
		return x
	}
	return nil
}

// deliver passes entries to their connection. Only run's goroutine calls it.
func (f *feedClient) deliver(client string, conn uint64, entries []session.Delivery) {
	x := f.find(client, conn)
	if x == nil {
		f.countLost(loss.Detached, client, entries)
		return
	}
	f.mu.Lock()
	for _, e := range entries {
		x.after = max(x.after, e.Seq)
	}
	f.mu.Unlock()
	if len(entries) > 0 {
		entries[len(entries)-1].CommitTime = f.commitTime()
	}
	x.link.Deliver(entries)
}

// confirmValues records the numbers of the retained messages that have arrived, and tells the leader.
func (f *feedClient) confirmValues(all []leader.SessionEntries) {
	for _, s := range slices.Backward(all) {
		if s.Values == 0 {
			continue
		}
		f.mu.Lock()
		if x := f.findLocked(s.Client, s.Conn); x != nil && x.values < s.Values {
			x.values = s.Values
			f.fetches = append(f.fetches, &shoalpb.Fetch{Client: s.Client, Conn: x.conn, After: x.after, Values: x.values})
			f.wake.Set()
		}
		f.mu.Unlock()
	}
}

func (f *feedClient) deliverNotice(n *shoalpb.Notice) {
	x := f.find(n.Client, n.Conn)
	if x == nil {
		return
	}
	if n.Superseded {
		x.link.Superseded()
	}
	if n.Missed {
		x.link.MissedValue()
	}
	if n.Absent > 0 {
		f.mu.Lock()
		absent := x.absent
		f.mu.Unlock()
		if absent != nil {
			absent(n.Absent)
		}
	}
	if n.Replayed {
		x.link.RetainedSent()
	}
	for _, id := range n.Recorded {
		x.link.Recorded(uint16(id), false)
	}
	for _, id := range n.Refused {
		x.link.Recorded(uint16(id), true)
	}
	for _, id := range n.Completed {
		x.link.Completed(uint16(id))
	}
}
