package connector

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/declared"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Manager runs the connectors of one node. It is safe for concurrent use.
type Manager struct {
	// Expiry may be nil. Set it before Run.
	Expiry ExpiryLimits
	// AllowControlCharacters is that of broker.Config. Set it before Run.
	AllowControlCharacters bool

	node    *cluster.Node
	log     *slog.Logger
	changed task.Signal // wanted has changed
	created time.Time
	applied *declared.File[declaredLimits]

	shownBirth atomic.Pointer[shownBirth]

	mu     sync.Mutex
	wanted []Definition
	jobs   map[string]*job      // only Run changes it
	queues map[string]*ledQueue // of the connectors whose shards this node leads
	// formerQueues also has those that it has led in the last minute.
	formerQueues map[string]*ledQueue
}

// New returns the connectors of a node. They start with Run.
func New(node *cluster.Node, log *slog.Logger, dataDir string, list []Definition) *Manager {
	return &Manager{
		node: node, log: log, changed: task.NewSignal(), created: time.Now(), applied: declared.At[declaredLimits](filepath.Join(dataDir, appliedName)),
		wanted: list, jobs: map[string]*job{}, formerQueues: map[string]*ledQueue{},
	}
}

// Define replaces the definitions of this node. Connectors whose definitions are the same are not interrupted.
func (m *Manager) Define(list []Definition) {
	m.mu.Lock()
	m.wanted = list
	m.mu.Unlock()
	m.changed.Set()
}

// Run returns when ctx is done and all connectors have stopped. Close the node only after that.
func (m *Manager) Run(ctx context.Context) {
	defer m.reconcile(ctx, nil)
	for m.reconcile(ctx, m.definitions()); ; {
		select {
		case <-m.changed:
			m.reconcile(ctx, m.definitions())
		case <-task.NextBeat(lookInterval):
			m.followQueues(m.look(), time.Now())
		case <-ctx.Done():
			return
		}
	}
}

func (m *Manager) definitions() []Definition {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.wanted
}

// reconcile stops and starts jobs until they are those of wanted.
func (m *Manager) reconcile(ctx context.Context, wanted []Definition) {
	next := map[string]*job{}
	for _, d := range wanted {
		if j := m.jobs[d.Name]; j != nil && j.fits(d) {
			j.setReserve(d.Queue.GetReserved())
			next[d.Name] = j
		}
	}
	var stopped []*job
	for name, j := range m.jobs {
		if next[name] == nil {
			m.handOver(ctx, j, wanted)
			j.tasks.Wait()
			stopped = append(stopped, j)
		}
	}
	for _, d := range wanted {
		if next[d.Name] == nil {
			next[d.Name] = m.startJob(ctx, d)
		}
	}
	for _, j := range stopped {
		notePredecessor(j, next)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.jobs = next
}

// Starting returns an error while a ready node should still keep its first clients out, because a connector may miss
// their messages. That ends after some seconds at the latest.
func (m *Manager) Starting() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, d := range m.wanted {
		if j := m.jobs[d.Name]; j == nil || !j.started.Load() {
			return fmt.Errorf("subscribing for connector %s", d.Name)
		}
	}
	return nil
}

// look reads the connectors of the shards that this node leads, and passes their state on to the jobs.
func (m *Manager) look() []*shoalpb.ConnectorInfo {
	m.mu.Lock() // so that an older state cannot replace a newer one
	defer m.mu.Unlock()
	led := m.node.Leads.LedConnectors()
	for _, i := range led {
		if j := m.jobs[nameOf(i)]; j != nil {
			j.follow(i)
		}
	}
	return led
}

// currentJobs returns the jobs in no order.
func (m *Manager) currentJobs() []*job {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Values(m.jobs))
}
