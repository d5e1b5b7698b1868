// Package devices knows which devices are offline, silent or denied, and since when. Each node has a
// table of all Client Identifiers of the cluster. It records what its own clients do, fetches the
// changes of the other nodes, and saves the table in its data directory. DESIGN.md has the reasons.
//
// Registry.mu is taken with the lock of a connection held. So its holder calls neither the broker, nor
// the disk, nor another node.
package devices

import (
	"context"
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/task"
)

// Config configures a Registry.
type Config struct {
	Node, DataDir string
	// MaxBytes is the memory above which the table takes a new device only in place of others.
	MaxBytes int
	Log      *slog.Logger
	Now      func() time.Time // the wall clock
	Cluster  Cluster
	Peers    Peers
	Place    task.Place
	// ReportActivity is that of broker.Broker.
	ReportActivity func(within time.Duration)
	// IsRotating reports whether the CA is being replaced. It may be nil.
	IsRotating func() bool
}

// Cluster is the replicated state that a Registry reads.
type Cluster interface {
	Users() *directory.Users
	Sessions(context.Context, report.SessionQuery) (report.Page[report.Session], error)
}

// Peers reaches the registries of the other nodes.
type Peers interface {
	// Up returns the other nodes that may have clients.
	Up() ([]string, error)
	// Changes calls Registry.Changes on a node.
	Changes(ctx context.Context, node string, q ChangesQuery) (Changes, error)
	// Announce calls Registry.FetchFrom on a node, with the name of this one.
	Announce(ctx context.Context, node string) error
}

// Registry is the table of devices of one node. It is safe for concurrent use.
type Registry struct {
	// Immutable.
	config   Config
	nodeHash int64
	run      string // differs with each start
	tasks    *task.Set

	denials denials
	// refused and closed follow the clients that are kept out, in the same way.
	refused, closed denials
	handshakes      handshakes
	sessions        sessionScan
	payers          payers
	count           keptCount
	pending         pendingActivity
	// waiters counts those who wait for the table to be brought up to date or saved: see rest.
	waiters atomic.Int32

	collectMu   sync.Mutex // guards collectedAt; taken before the locks of connections
	collectedAt time.Time

	fileTurn turn // guards file
	file     file

	mu    sync.Mutex // guards the fields below
	table *table
	early earlyRefusals
	peers [maxPeers]*peer // by their bits in entry.peers
	// losses counts the nodes that went down or started again.
	losses int
}

// turn is a lock that is held during I/O, and for which nobody waits longer than a context lasts.
type turn chan struct{}

func (t turn) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t turn) release() { <-t }

// Open reads the table from the data directory, which the caller has locked. A node starts without a
// table that it cannot read.
func Open(c Config) *Registry {
	r := &Registry{
		config: c, nodeHash: int64(crc32.ChecksumIEEE([]byte(c.Node)) >> 4), run: rand.Text(), tasks: task.NewSet(context.Background()),
		collectedAt: time.Now(), fileTurn: make(turn, 1), file: file{path: filepath.Join(c.DataDir, fileName)},
		sessions: sessionScan{turn: make(turn, 1)}, early: earlyRefusals{},
		table: newTable(c.MaxBytes, func(name string) bool { return name != "" && c.Cluster.Users().Find(name) != "" }),
	}
	if err := r.file.load(r.table); err != nil {
		c.Log.Warn("cannot read when devices were last seen: this node copies that from the others, if there are any", "file", r.file.path, "error", err)
	}
	if now := r.now(); r.table.find(beganKey) == nil {
		r.table.update(r.table.ensure(beganKey), copied, now, func(x *record) { x.first = now })
	}
	return r
}

func (r *Registry) now() int64 { return r.config.Now().Unix() }

// rest leaves the processor to messages between two slices of work, unless somebody waits for that work or ctx has ended.
func (r *Registry) rest(ctx context.Context) {
	if r.isPaced() {
		task.Pause(ctx, sliceRest)
	}
}

func (r *Registry) isPaced() bool { return r.waiters.Load() == 0 }

// hurry ends all rests until done is called.
func (r *Registry) hurry() (done func()) {
	r.waiters.Add(1)
	return func() { r.waiters.Add(-1) }
}

// Start begins to fetch and save changes.
func (r *Registry) Start() {
	r.tasks.Run(func(ctx context.Context) {
		for failing := false; ; {
			if task.Pause(ctx, task.UntilTurn(time.Now(), syncInterval, r.config.Place)); ctx.Err() != nil {
				return
			}
			err := r.runRound(ctx)
			if err != nil && !failing && ctx.Err() == nil {
				r.warnUnsaved(err)
			}
			failing = err != nil
		}
	})
}

// runRound fetches and saves changes. It rests only for a while, so that a huge table is fresh too.
func (r *Registry) runRound(ctx context.Context) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	late := time.AfterFunc(maxRoundRest, func() { context.AfterFunc(ctx, r.hurry()) })
	defer late.Stop()
	r.refresh(ctx)
	return r.save(ctx, false)
}

// Close saves the table and passes its last changes on. Call it after the clients have gone, and before
// the node closes. It fails only if the disk hangs until ctx ends.
func (r *Registry) Close(ctx context.Context) error {
	defer r.hurry()()
	r.tasks.Stop()
	r.searchLockouts(0)
	r.recordPending(ctx)
	r.mu.Lock()
	hasChanges := r.table.changedAt > 0
	r.mu.Unlock()
	if hasChanges {
		limited, cancel := context.WithTimeout(ctx, announceTimeout)
		defer cancel()
		r.announce(limited)
	}
	saved := make(chan error, 1)
	go func() {
		r.tasks.Wait()
		saved <- r.save(ctx, true)
	}()
	select {
	case err := <-saved:
		if err != nil {
			r.warnUnsaved(err)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("save the table of devices: %w", ctx.Err())
	}
}

func (r *Registry) warnUnsaved(err error) {
	r.config.Log.Warn("cannot save when devices were last seen: check the disk", "file", r.file.path, "error", err)
}

// save writes the changes of the table: see file.nextFrame.
func (r *Registry) save(ctx context.Context, exact bool) error {
	if err := r.fileTurn.take(ctx); err != nil {
		return err
	}
	defer r.fileTurn.release()
	r.recordPending(ctx)
	r.mu.Lock()
	next := r.file.nextFrame(r.table, r.now(), exact)
	r.mu.Unlock()
	if next == nil {
		return nil
	}
	err := r.file.write(next, func() { r.rest(ctx) })
	if err != nil {
		r.mu.Lock()
		r.table.isDirty = true
		r.mu.Unlock()
	}
	return err
}
