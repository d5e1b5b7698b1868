package link

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
)

// Process has everything that other nodes know by (node, boot). When the boot is fenced, the process comes back with another
// one (claim.go), or ends as a whole and a new one takes its place. Safe for concurrent use.
type Process struct {
	// Streams is embedded because its fields and methods are part of this type's API.
	*outbound.Streams

	// Each of these parts guards its own state.
	clients       clients
	operatorLinks operatorLinks
	groups        *outbound.PerGroup[groupState]
	takeovers     *takeoverRequests
	resumer       *resumer
	searches      *retainedSearches
	stops         *nodeStops
	inboxes       inboxes
	pause         pauseState

	// fenced is set when a committed entry has fenced the boot.
	fenced task.Signal
	// awaitsNotices: some link may wait for a notice. Otherwise sweep need not look at the links.
	awaitsNotices atomic.Bool
	// refusesForwards: the process accepts no more messages for its subscribers, who are gone.
	refusesForwards atomic.Bool
	// isClaiming: it accepts none yet, because it does not know which subscribers have missed earlier ones.
	isClaiming atomic.Bool
	// retired: the process has ended, and waits to be fenced.
	retired atomic.Bool
}

// groupState is what a process keeps for each group. Safe for concurrent use.
type groupState struct {
	admission *admission
	awaits    *awaitQueue
	// committed is the highest index of the group's log that an answer has named.
	committed atomic.Uint64
}

func newProcess(n *Links, boot uint64, shards int) *Process {
	p := &Process{
		clients:  clients{links: make(map[string]*Link), openings: make(map[string]*clientOpenings)},
		resumer:  newResumer(n.View.Lease),
		searches: &n.searches,
		stops:    &n.stops,
		inboxes:  inboxes{byKey: make(map[inboxKey]*inbox)},
		fenced:   task.NewSignal(),
	}
	p.Streams = outbound.NewStreams(n.Node, boot, shards, p.noteIndex, p.fenced.Set)
	self := routing.Process{Node: n.Peers.Node(), Boot: boot}
	p.takeovers = newTakeoverRequests(self, p.Tasks, n.Config.Log, p.endConnection, n.EndConnections)
	p.groups = outbound.NewPerGroup(shards, func(group uint32) *groupState {
		return &groupState{admission: newAdmission(), awaits: newAwaitQueue(n.Node, p.Tasks, group, p.awaitQueueOf)}
	})
	return p
}

// awaitQueueOf returns the queue for the shard that has a client's session now.
func (p *Process) awaitQueueOf(client string) *awaitQueue {
	return p.groups.Of(p.ShardOf(outbound.SlotOf(client))).awaits
}

// Knows reports whether a client has a connection that is open or has not drained.
func (p *Process) Knows(client string) bool { return p.clients.has(client) }

// Clients counts the clients that have connections which are open or have not drained, and the clients whose
// CONNECT is not answered yet.
func (p *Process) Clients() (connected, opening int) { return p.clients.count() }

// Start starts the goroutines of the process.
func (p *Process) Start() {
	p.followTransfer()
	p.Streams.Start()
	p.groups.Start(func(id uint32, g *groupState) {
		if id > 0 {
			p.Tasks.Run(g.awaits.run)
		}
	})
	p.Tasks.Run(p.runPause)
	p.Tasks.Run(p.resumer.run)
	p.Tasks.Run(p.sweep)
}

// Stop ends the process: it closes the connections, and then fails everything that waits. In the opposite
// order, clients would be told that other connections have their sessions.
func (p *Process) Stop(err error) {
	open := p.clients.close()
	for _, l := range open {
		l.disconnect(err)
	}
	p.Tasks.Stop()
	p.Tasks.Wait()
	p.waitClosed(open)
	for _, l := range open {
		l.failRefused(session.ErrNotOwner)
		l.failWaiting()
	}
}

// Retire tells the cluster that the process has ended, after its clients have gone. Otherwise
// others would wait for its lease to run out, because it might still publish or owe them
// answers about its transient subscribers. Retire returns when the process is fenced or ctx
// ends.
func (p *Process) Retire(ctx context.Context) {
	p.waitSettled(ctx)
	// From now on the process refuses messages for the members of Shared Subscriptions that it
	// had. The sender gives them to other members; this process soon cannot.
	p.N.View.Passing.Lock() // not while a request's messages are being delivered
	p.refusesForwards.Store(true)
	p.N.View.Passing.Unlock()
	p.waitSettled(ctx)
	if ctx.Err() != nil || !p.N.View.Lease.IsValid() {
		return // commands may still be unanswered, and only a valid lease can be given back
	}
	boot := p.N.Boot.Load()
	p.N.View.Lease.SetBack() // ends claims that were made under this lease
	p.N.View.Lease.Begin(0)
	p.retired.Store(true) // last: now the directory's leader ignores the lease
	p.N.View.Lease.Report()
	for p.N.Boot.Load() == boot && ctx.Err() == nil {
		task.Pause(ctx, peers.RetryDelay)
	}
}

// waitSettled waits until isSettled returns true.
func (p *Process) waitSettled(ctx context.Context) {
	for !p.isSettled() && ctx.Err() == nil {
		task.Pause(ctx, peers.RetryDelay)
	}
}

// isSettled reports whether everything that the connections have left has reached the groups,
// or other members of Shared Subscriptions.
func (p *Process) isSettled() bool {
	connected, opening := p.Clients()
	return connected+opening == 0 && p.Streams.IsSettled()
}

// waitClosed waits until the connections have closed their links. Until then they may still
// remove routes, which must not affect the next process.
func (p *Process) waitClosed(open []*Link) {
	ctx, cancel := context.WithTimeout(p.N.Config.Tasks.Context(), closeTimeout)
	defer cancel()
	for _, l := range open {
		for !l.isClosed() && ctx.Err() == nil {
			task.Pause(ctx, peers.RetryDelay)
		}
	}
}

// LoseClients closes all connections, because the lease has been missing for too long.
func (p *Process) LoseClients(err error) {
	for _, l := range p.clients.all() {
		l.disconnect(err)
	}
}

// sweep runs once a second. It removes outdated state, and asks again about notices that may have been
// lost.
func (p *Process) sweep(ctx context.Context) {
	for {
		select {
		case <-task.NextBeat(time.Second):
		case <-ctx.Done():
			return
		}
		p.inboxes.prune(p.N.View, p.N.Boot.Load())
		p.takeovers.prune()
		if p.awaitsNotices.Swap(false) {
			p.askAgain(time.Now().Add(-time.Second))
		}
	}
}

// askAgain repeats the commands that have waited for a notice since before limit.
func (p *Process) askAgain(limit time.Time) {
	for _, l := range p.clients.awaitingNotices() {
		p.awaitsNotices.Store(true)
		l.repeatReleased(limit)
		l.repeatReceived(limit)
	}
}

// Run starts f in a goroutine that ends with the process.
func (p *Process) Run(f func(context.Context)) { p.Tasks.Run(f) }

// Fenced is set when the cluster has declared the process dead.
func (p *Process) Fenced() <-chan struct{} { return p.fenced }

// SetFenced is called when the directory's leader says that the process is fenced.
func (p *Process) SetFenced() { p.fenced.Set() }

// IsRetired reports whether the process has ended by itself, and waits to be fenced.
func (p *Process) IsRetired() bool { return p.retired.Load() }

// SpaceChanged retries the publishes that wait for disk space, or for room in a queue.
func (p *Process) SpaceChanged() { p.resumer.space.Set() }

// Backlog says what a process still has to send to a group.
type Backlog struct {
	Group uint32
	// Oldest is how long the oldest batch has waited for the group's answer.
	Oldest time.Duration
	// Waiting counts the commands that have not been sent yet.
	Waiting int
	// OpensBound is how many CONNECTs may be unanswered at the group.
	OpensBound int
}

// Backlog returns the backlog of each group, in their order.
func (p *Process) Backlog() []Backlog {
	var all []Backlog
	for id, g := range p.groups.All {
		b := Backlog{Group: id, OpensBound: g.admission.currentLimit()}
		b.Oldest, b.Waiting = p.Wait(id)
		all = append(all, b)
	}
	return all
}

// endConnection makes a connection close and drain, because another connection takes the session.
// If this process does not know the connection, there is nothing to drain: its Open was
// refused, or it has drained already. If its Open is not answered yet, it closes as soon as it
// is opened.
func (p *Process) endConnection(client string, conn uint64) {
	opening := p.clients.endOpening(client, conn) // first, because an opening stays registered until its link is
	if l := p.clients.find(client, conn); l != nil {
		if o := l.opening.Load(); o != nil && o.supersede() {
			return
		}
		l.mu.Lock()
		l.lazyClose = false // the other connection waits for the end of this one
		l.mu.Unlock()
		l.supersede()
		return
	}
	if !opening {
		p.sendDrained(client, conn)
	}
}

// noteIndex records a committed index of a group's log.
func (p *Process) noteIndex(group uint32, index uint64) {
	for known := &p.groups.Of(group).committed; ; {
		seen := known.Load()
		if index <= seen || known.CompareAndSwap(seen, index) {
			return
		}
	}
}

// knownIndex is the highest index of a group's log that this process knows to be committed.
func (p *Process) knownIndex(group uint32) uint64 {
	seen := p.groups.Of(group).committed.Load()
	if g := p.N.Replicas.Get(group); g != nil {
		seen = max(seen, g.Applied())
	}
	return seen
}
