package link

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Process is one boot of this node: it has everything that other nodes know by (node, boot),
// with or without a number. When the boot is fenced, the whole process ends and a new one
// takes its place.
type Process struct {
	ground
	clients
	groups  *outbound.PerGroup[group]
	summons *summons
	pauser  *pauser
	// fenced is set when a committed entry has fenced the boot.
	fenced task.Signal
	// ends: the process accepts no more messages for its subscribers, who are gone; retired:
	// the process has ended, and waits to be fenced.
	ends, retired atomic.Bool
	inboxes       inboxes
}

// group is what a process knows of a group.
type group struct {
	admission *admission
	questions *questions // to the shard's leader
	// seen is the highest known index of the group's log.
	seen atomic.Uint64
}

func newProcess(n *Links, boot uint64, shards int) *Process {
	p := &Process{
		clients: clients{links: make(map[string]*Link), openings: make(map[string]*openings)},
		inboxes: inboxes{of: make(map[inboxKey]*inbox)},
		fenced:  task.NewSignal(),
	}
	p.Streams = outbound.NewStreams(n.Node, boot, shards, p.heard, p.fenced.Set)
	p.summons = newSummons(p.Streams, p.takeover, n.EndConnections)
	p.resumes = newResumer(n.View)
	of := func(client string) *questions { return p.groups.Of(p.ShardOf(outbound.SlotOf(client))).questions }
	p.groups = outbound.NewPerGroup(shards, func(id uint32) *group {
		return &group{admission: newAdmission(), questions: newQuestions(p.Streams, id, of)}
	})
	p.pauser = &pauser{Streams: p.Streams, links: p.allLinks}
	return p
}

func (p *Process) Start() {
	p.pauser.follow()
	p.Streams.Start()
	p.groups.Start(func(id uint32, g *group) {
		if id > 0 {
			p.Tasks.Run(g.questions.run)
		}
	})
	p.Tasks.Run(p.pauser.run)
	p.Tasks.Run(p.resumes.run)
	p.Tasks.Run(p.sweep)
}

// Stop ends the process: it closes the connections, and then fails everything that waits. In the other
// order, clients would be told that other connections have their sessions.
func (p *Process) Stop(err error) {
	open := p.clients.end()
	for _, l := range open {
		l.lost(err)
	}
	p.Tasks.Stop()
	p.Tasks.Wait()
	p.waitClosed(open)
	for _, l := range open {
		l.abandon()
	}
}

// Retire tells the cluster that the process has ended, after its clients have gone. Otherwise
// others would wait for its lease to run out, because it might still publish or owe them
// answers about its transient subscribers. Retire returns when the process is fenced or ctx
// ends.
func (p *Process) Retire(ctx context.Context) {
	p.settle(ctx)
	// From now on the process refuses messages for the members of Shared Subscriptions that it
	// had. The sender gives them to other members; this process soon cannot.
	p.N.View.Passing.Lock() // not while a run of messages is being delivered
	p.ends.Store(true)
	p.N.View.Passing.Unlock()
	p.settle(ctx)
	if ctx.Err() != nil || !p.N.View.Lease.IsValid() {
		return // unanswered commands must not be cut off; and without a lease nobody listens
	}
	p.N.View.Lease.SetBack() // ends claims that were made under this lease
	p.N.View.Lease.Begin(0)
	p.retired.Store(true) // last: now the directory's leader ignores the lease
	p.N.View.Lease.Report()
	for p.N.Boot.Load() == p.Boot() && ctx.Err() == nil {
		task.Pause(ctx, peers.RetryDelay)
	}
}

// settle waits until isSettled returns true.
func (p *Process) settle(ctx context.Context) {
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
	for _, l := range p.allLinks() {
		l.lost(err)
	}
}

// sweep asks again, once a second, because notices may have been lost.
func (p *Process) sweep(ctx context.Context) {
	for {
		select {
		case <-task.NextBeat(time.Second):
		case <-ctx.Done():
			return
		}
		p.inboxes.forget(p.N.View)
		p.summons.forget()
		if p.pending.Swap(false) {
			p.askAgain(time.Now().Add(-time.Second))
		}
	}
}

// askAgain asks about what has waited for a notice since before limit.
func (p *Process) askAgain(limit time.Time) {
	for _, l := range p.pendingLinks() {
		p.pending.Store(true)
		l.releases.askAgain(limit)
		l.recordings.askAgain(limit)
	}
}

// PausedFor returns the number of the transfer of slots for which nothing of this process is on the
// way to a shard; 0 if it does not pause, or not yet.
func (p *Process) PausedFor() uint64 { return p.pauser.done.Load() }

// Run starts f in a goroutine that ends with the process.
func (p *Process) Run(f func(context.Context)) { p.Tasks.Run(f) }

// Fenced is set when the cluster has declared the process dead.
func (p *Process) Fenced() <-chan struct{} { return p.fenced }

// SetFenced is called when the directory's leader says that the process is fenced.
func (p *Process) SetFenced() { p.fenced.Set() }

// IsRetired reports whether the process has ended by itself, and waits to be fenced.
func (p *Process) IsRetired() bool { return p.retired.Load() }

// SpaceChanged lets publishers try again that wait for disk space.
func (p *Process) SpaceChanged() { p.resumes.space.Set() }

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
		b := Backlog{Group: id, OpensBound: g.admission.bound()}
		b.Oldest, b.Waiting = p.Wait(id)
		all = append(all, b)
	}
	return all
}

// takeover makes a connection close and drain, because another connection takes the session.
// If this process does not know the connection, there is nothing to drain: its Open was
// refused, or it has drained already. If its Open is not answered yet, it closes as soon as it
// is opened.
func (p *Process) takeover(client string, conn uint64) {
	opening := p.endOpened(client, conn) // first: an opening is registered until its link is
	if l := p.find(client, conn); l != nil {
		if o := l.opening.Load(); o != nil && o.superseded() {
			return
		}
		l.connection.mu.Lock()
		l.mortal = false // the other connection waits for the end of this one
		l.connection.mu.Unlock()
		l.disowned()
		return
	}
	if !opening {
		p.Control(outbound.SlotOf(client), &shoalpb.Command{Drained: &shoalpb.Drained{Client: client, Conn: conn}}, false, nil)
	}
}

// heard notes a committed index of a group's log.
func (p *Process) heard(group uint32, index uint64) {
	for known := &p.groups.Of(group).seen; ; {
		seen := known.Load()
		if index <= seen || known.CompareAndSwap(seen, index) {
			return
		}
	}
}

// index is the highest index of a group's log that this process knows to be committed.
func (p *Process) index(group uint32) uint64 {
	seen := p.groups.Of(group).seen.Load()
	if g := p.N.Replicas.Get(group); g != nil {
		seen = max(seen, g.Applied())
	}
	return seen
}
