package raftgroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// ErrNotLeader is returned for a proposal that was not made because this node does not lead
// the group.
var ErrNotLeader = errors.New("not the group's leader")

// Config configures a replica. It does not change.
type Config struct {
	// ID is the group: 0 for the directory, 1 to P for the shards.
	ID uint32
	// Self is this server, "node/disk".
	Self raft.ServerID
	// Cluster is the id of the cluster.
	Cluster string
	// Differs, if not nil, is called for each stream of a server that has another history of the group.
	Differs func(group uint32, server string)
	// Founders, if not nil, are the first configuration of a group that does not have one yet.
	Founders []raft.Server
	// Before is the index just before the first entry of such a group.
	Before uint64

	Logs  *storage.GroupLog
	State *storage.StateFile
	Mux   *raftnet.Mux
	// Election is how long followers wait for a leader before they stand for election.
	Election time.Duration
	// Clock, if not nil, is the clock whose time entries carry.
	Clock *Clock
	// Format returns the format for new entries.
	Format func() uint32
	// Unwilling, if not nil, reports whether a node wants no leaderships. It gets one only if no other node can.
	Unwilling func(node string) bool
	// Down, if not nil, reports whether a node's process has ended. The log keeps more entries for it.
	Down func(node string) bool
	// Throttle is shared by the replicas of a node. With nil the replica has its own.
	Throttle *Throttle
	// Tempo is shared in the same way.
	Tempo *batching.Tempo

	// Fresh creates the machine from the state that scan reads.
	Fresh func(scan Scan) (Machine, error)
	// Lead starts the work that runs while this node leads the group in a term. The work ends
	// with ctx; the function that Lead returns waits for that.
	Lead func(ctx context.Context, g *Replica, term uint64) (wait func())
	// SetBack, if not nil, is called when an installed snapshot has replaced the machine by an
	// older state. The machine's lock is held: nobody has read the older state yet, and nobody
	// can read the newer one any more.
	SetBack func()

	// DirtyLimit is how many bytes of new messages make a checkpoint due. Unsaved wakes the
	// goroutine that writes checkpoints.
	DirtyLimit int
	Unsaved    task.Signal

	// Took is called with the time that each committed entry of this node took.
	Took func(time.Duration)
	// Known, if not nil, reports whether all nodes know the entries that this replica has applied. If
	// they do not, the channel is closed when that may have changed. Joined proposals wait until all
	// nodes know these entries.
	Known func() (bool, <-chan struct{})
	// BeforeBatch, if not nil, may commit what has to precede the next batch.
	BeforeBatch func(context.Context)
	Log         *slog.Logger
	// Fatal stops the node.
	Fatal func(error)
}

// Replica is this node's replica of one raft group. It is safe for concurrent use.
type Replica struct {
	cfg   Config
	tasks *task.Set
	// Checkpoints, Membership and Parts each have a task of their own.
	Checkpoints *Checkpoints
	Membership  *Membership
	Parts       *Parts

	mu      lockorder.RWMutex[Replica] // guards m and its contents: writing to apply, reading otherwise
	machine Machine

	batcher *batcher
	lineage *lineageKeeper
	// term is the term in which this node leads and is ready to serve, 0 if it does not.
	term atomic.Uint64
	// elected is when this node was last elected, on the boot-time clock, or a little later.
	elected atomic.Int64
	// leaderMoved wakes when this replica learns of another leader; muted wakes when this node
	// becomes silent or answers others again.
	leaderMoved, muted *task.Broadcast
	// progress wakes AnnounceCommits when entries were applied.
	progress task.Signal

	instanceMu sync.Mutex // guards the change of instances, and closed
	closed     bool
	instance   atomic.Pointer[instance]
	// hurriedUntil is a time on the boot-time clock: see IsHurried.
	hurriedUntil atomic.Int64
}

// Open restores the group's state and starts its raft instance. The replica also ends when
// parent ends.
func Open(parent context.Context, c Config) (*Replica, error) {
	if c.Throttle == nil {
		c.Throttle = new(Throttle)
	}
	g := &Replica{
		cfg: c, tasks: task.NewSet(parent), batcher: newBatcher(),
		leaderMoved: task.NewBroadcast(), muted: task.NewBroadcast(), progress: task.NewSignal(),
	}
	g.Checkpoints, g.Membership, g.Parts = &Checkpoints{replica: g}, &Membership{replica: g}, newParts(g)
	g.lineage = &lineageKeeper{cfg: &g.cfg}
	if err := foundGroup(&c); err != nil {
		return nil, fmt.Errorf("create %s: %w", g.Name(), err)
	}
	marker, has := c.State.Marker()
	if err := storage.CheckStart(c.Logs, marker, has); err != nil {
		return nil, fmt.Errorf("open %s: %w", g.Name(), err)
	}
	m, err := c.Fresh(c.State.Scan)
	if err != nil {
		return nil, fmt.Errorf("restore %s: %w", g.Name(), err)
	}
	g.machine = m
	m.Adopted(marker.Index, marker.Term)
	m.Publish()
	g.Membership.setCommitted(marker.ConfigurationIndex, marker.Configuration.Servers)
	g.Checkpoints.last.Store(marker.Index)
	g.batcher.tempo, g.batcher.group = cmp.Or(c.Tempo, g.batcher.tempo), c.ID
	g.batcher.schedule.Shortest = g.batcher.tempo.Shortest
	g.batcher.regulars.Patience = shardRoundWait
	if c.ID == 0 {
		g.batcher.regulars.Patience = directoryRoundWait
	}
	g.batcher.format, g.batcher.onCommit, g.batcher.awaitRoom, g.batcher.known = c.Format, c.Took, g.Checkpoints.awaitRoom, c.Known
	if c.Clock != nil {
		g.batcher.readClock, g.batcher.wall = c.Clock.Now, c.Clock.Wall
		if c.Clock.lastIndexAtOpen, err = c.Logs.LastIndex(); err != nil {
			return nil, fmt.Errorf("open %s: %w", g.Name(), err)
		}
	}
	c.State.OnInstall(g.onInstall)
	c.Logs.KeepFor(c.State) // keeps the log entries that follow a snapshot while it is sent
	g.instanceMu.Lock()     // an install may come at once and call reopen
	err = g.start(c.Founders)
	g.instanceMu.Unlock()
	if err != nil {
		return nil, fmt.Errorf("start raft of %s: %w", g.Name(), err)
	}
	g.tasks.Run(func(ctx context.Context) { g.batcher.run(ctx, g.append) })
	g.tasks.Run(g.batcher.complete)
	if c.ID != 0 { // the directory has no parts
		g.tasks.Run(g.Parts.runRepairs)
		g.tasks.Run(g.Parts.runScrub)
	}
	return g, nil
}

// ID is the group: 0 for the directory, 1 to P for the shards.
func (g *Replica) ID() uint32 { return g.cfg.ID }

// Name is the display name of the group.
func (g *Replica) Name() string { return shoalpb.GroupName(g.cfg.ID) }

// Log is the logger for messages about this replica.
func (g *Replica) Log() *slog.Logger { return g.cfg.Log }

// Clock is the estimate of the group's clock, nil if it has none.
func (g *Replica) Clock() *Clock { return g.cfg.Clock }

// State is the replica's state file.
func (g *Replica) State() *storage.StateFile { return g.cfg.State }

// Context ends when the replica is closed.
func (g *Replica) Context() context.Context { return g.tasks.Context() }

// Read calls f while the machine cannot change.
func (g *Replica) Read(f func(m Machine)) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	f(g.machine)
}

// Applied is the index of the last entry that was applied here.
func (g *Replica) Applied() uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.machine.Applied()
}

// start opens a raft instance. Called with instanceMu held.
func (g *Replica) start(founders []raft.Server) error {
	i, notify, err := newInstance(g, founders)
	if err != nil {
		return err
	}
	g.instance.Store(i)
	g.leaderMoved.Wake() // goroutines that woke up earlier have asked the former instance
	watch := task.NewSet(g.tasks.Context())
	i.unwatch = watch.Wait
	watch.Run(func(ctx context.Context) { g.watchLeadership(ctx, i, notify) })
	watch.Run(i.awaitFirstElection)
	return nil
}

// reopen restarts raft after a snapshot was installed: raft's own record of the log is wrong
// after such a jump (hashicorp/raft issues 697 and 704).
func (g *Replica) reopen() {
	g.instanceMu.Lock()
	defer g.instanceMu.Unlock()
	if g.closed {
		return
	}
	// VerifyLeader goes through raft's main loop. When it is answered, the leader has its
	// answer to the install, too; without that it would repeat the install. The result of
	// VerifyLeader does not matter.
	i := g.instance.Load()
	_ = i.VerifyLeader().Error()
	if err := i.stop(); err != nil {
		g.cfg.Log.Warn("could not stop raft after installing a snapshot", "err", err)
	}
	if err := g.start(nil); err != nil {
		g.cfg.Fatal(fmt.Errorf("restart raft of %s after an install: %w", g.Name(), err))
	}
}

// Close stops the replica. Its log and state file stay open. Calling Close again does nothing.
func (g *Replica) Close() error {
	g.tasks.Stop()
	g.instanceMu.Lock()
	var err error
	if !g.closed {
		g.closed = true
		err = g.instance.Load().stop()
	}
	g.instanceMu.Unlock()
	g.tasks.Wait()
	return err
}
