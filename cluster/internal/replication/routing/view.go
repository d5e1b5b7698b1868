package routing

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// View reads this node's copy of the directory: which shard has what, which processes are
// fenced, which format all nodes can read. The copy may be out of date; use Resolve or Certain
// if the answer must be correct. Safe for concurrent use.
type View struct {
	node     string // this node's id
	replicas *raftgroup.Replicas
	Lease    *Lease
	// Detection has the times of this node's leases.
	Detection lease.Detection
	Routes    *Cache
	Visible   *Visibility

	strategy string                 // one of ShareStrategies
	noMember func(*shoalpb.Message) // see Config.NoMember

	// Changed wakes when the copy has applied entries, Fences when one of them has fenced a
	// process.
	Fences, Changed *task.Broadcast
	// UsersChanged wakes when Users has a new result.
	UsersChanged *task.Broadcast
	users        atomic.Pointer[directory.Users]
	// Passing is held for reading while a run of messages from another process is checked
	// against the fences and delivered.
	Passing lockorder.RWMutex[View]
	// fence is the fence number of the copy, seenFence the highest that this node has heard of.
	fence, seenFence atomic.Uint64
	// version is the highest cluster version that this node has heard of, 0 if none yet.
	version atomic.Uint32
}

// Replica is this node's replica of the directory. It does not exist at first.
func (v *View) Replica() Replica { return Replica{Replica: v.replicas.Get(0)} }

// Read calls f while the directory copy cannot change. If there is no copy yet, it does not
// call f.
func (v *View) Read(f func(d *Machine)) {
	if g := v.Replica(); g.Exists() {
		g.Read(f)
	}
}

func (v *View) Index() (index uint64) {
	v.Read(func(d *Machine) { index = d.Machine.Applied() })
	return index
}

// Shards is the number of shards.
func (v *View) Shards() (count int) {
	v.Read(func(d *Machine) { count = int(d.Shards()) })
	return count
}

// Slots returns the shard of each slot of Client Identifiers, nil before birth, and the number of the
// transfer of slots that is under way, 0 for none.
func (v *View) Slots() (shards *[directory.Slots]uint32, transfer uint64) {
	v.Read(func(d *Machine) {
		if d.Shards() == 0 {
			return
		}
		shards = new([directory.Slots]uint32)
		for i := range shards {
			shards[i] = d.ShardOfSlot(i)
		}
		if _, now := d.Transfers(); now != nil {
			transfer = now.Number
		}
	})
	return shards, transfer
}

// Parts returns the divisor that turns a limit for all sessions into the limit of the shard that has
// the session of a client.
func (v *View) Parts(client string) (parts uint64) {
	v.Read(func(d *Machine) { parts = d.Parts(d.ShardOf(client)) })
	return parts
}

func (v *View) ShardOf(client string) (id uint32) {
	v.Read(func(d *Machine) { id = d.ShardOf(client) })
	return id
}

// RegisterOf returns the shard that keeps the retained message of a topic.
func (v *View) RegisterOf(topic string) (id uint32) {
	v.Read(func(d *Machine) { id = d.RegisterOf(topic) })
	return id
}

// FirstRegisterOf returns the shard that had the retained message of a topic at the birth of the cluster. As
// it never changes, publishes that are on their way to registers are counted under it.
func (v *View) FirstRegisterOf(topic string) (id uint32) {
	v.Read(func(d *Machine) { id = d.FirstRegisterOf(topic) })
	return id
}

// FirstRegisters returns a function that works like FirstRegisterOf without reading the directory. The
// copy of the directory must have placed a shard already.
func (v *View) FirstRegisters() func(topic string) uint32 {
	founded := uint32(0)
	v.Read(func(d *Machine) { founded = d.Founded() })
	return func(topic string) uint32 { return directory.FirstRegisterOf(topic, founded) }
}

// Moves is how many transfers of retained messages this directory copy knows of: see
// directory.Machine.Moves.
func (v *View) Moves() (count uint64) {
	v.Read(func(d *Machine) { count = d.Moves() })
	return count
}

// Members returns the targets where a Shared Subscription has members.
func (v *View) Members(name string) (s directory.ShareTargets) {
	v.Read(func(d *Machine) { s = d.Share(name) })
	return s
}

// ProcessOf is the latest process of a node that this directory copy knows.
func (v *View) ProcessOf(node string) (p Process) {
	p.Node = node
	v.Read(func(d *Machine) {
		if x, ok := d.Node(node); ok {
			p.Boot = x.Info.Boot
		}
	})
	return p
}

// IsFenced reports whether this directory copy has fenced a process.
func (v *View) IsFenced(p Process) (fenced bool) {
	v.Read(func(d *Machine) { fenced = d.MinBoot(p.Node) > p.Boot })
	return fenced
}

// WhileAlive derives a context that ends when a process is fenced.
func (v *View) WhileAlive(parent context.Context, to Process) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	go func() {
		defer cancel()
		for {
			fences := v.Fences.Next()
			if v.IsFenced(to) {
				return
			}
			select {
			case <-fences:
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel
}

// Fence is the fence number of this directory copy.
func (v *View) Fence() uint64 { return v.fence.Load() }

// KnownFence is the highest fence number that this node has heard of. It goes into the header
// of what this node sends. A target that lacks one of these fences must apply it first;
// otherwise a late batch of a dead process could follow ours.
func (v *View) KnownFence() uint64 { return max(v.fence.Load(), v.seenFence.Load()) }

func (v *View) MetFence(number uint64) {
	for {
		old := v.seenFence.Load()
		if number <= old || v.seenFence.CompareAndSwap(old, number) {
			return
		}
	}
}

// Version is the cluster version, 0 if this node has not learnt it yet. If this directory copy is out of date, Version may
// return an older one.
func (v *View) Version() uint32 {
	version := v.version.Load()
	if version == 0 { // nothing has changed since the start
		v.Read(func(d *Machine) { version = d.Version() })
	}
	return version
}

// Format is the format of new log entries at Version.
func (v *View) Format() uint32 { return logformat.FormatOf(v.Version()) }

// Features are those of Format.
func (v *View) Features() logformat.Features { return logformat.FeaturesOf(v.Format()) }

// HasGraces reports whether a fenced process may come back to its clients.
func (v *View) HasGraces() bool { return v.Detection.Grace > 0 }

// RaiseVersion records that the cluster has reached a version. The version never falls, so a caller
// may raise it before this node's copy has it.
func (v *View) RaiseVersion(version uint32) {
	for old := v.version.Load(); version > old && !v.version.CompareAndSwap(old, version); {
		old = v.version.Load()
	}
}

// Fresh returns the function that creates the directory's machine for this view. tell is
// called after entries were applied, with their effects and the fence number; it has to call
// Moved.
func (v *View) Fresh(tell func(*directory.Effects, uint64)) func(raftgroup.Scan) (raftgroup.Machine, error) {
	return v.FreshWithClock(tell, nil)
}

// FreshWithClock is like Fresh. The machines set clock to the time in their entries.
func (v *View) FreshWithClock(tell func(*directory.Effects, uint64), clock *raftgroup.Clock) func(raftgroup.Scan) (raftgroup.Machine, error) {
	return (&Machine{onEffects: tell, onRouteChange: v.Routes.invalidate, onUsers: v.setUsers, onEntry: v.Lease.recordApplied, clock: clock}).Fresh
}

// Moved handles the effects of applied directory entries, and reports whether a process was
// fenced. If processes have started or ended, it calls nodes before it wakes anybody who may
// then ask for a lease.
func (v *View) Moved(eff *directory.Effects, fence uint64, nodes func()) (fenced bool) {
	if fenced = fence > v.fence.Load(); fenced {
		v.Passing.Lock() // deliver first what came before the fence
		v.fence.Store(fence)
		v.Passing.Unlock()
	}
	if eff.Nodes || eff.All {
		v.Read(func(d *Machine) { v.RaiseVersion(d.Version()) })
	}
	v.Visible.noteEffects(eff)
	v.Lease.Report()
	if eff.Nodes || eff.Fences || eff.All {
		nodes()
	}
	if fenced {
		v.Fences.Wake()
	}
	v.Changed.Wake()
	return fenced
}

func New(node string, replicas *raftgroup.Replicas, c Config) *View {
	d := cmp.Or(c.Detection, lease.Slow)
	v := &View{
		node: node, replicas: replicas, Detection: d, Lease: newLease(d), strategy: c.Strategy, noMember: c.NoMember,
		Fences: task.NewBroadcast(), Changed: task.NewBroadcast(), UsersChanged: task.NewBroadcast(),
	}
	v.users.Store(directory.NoUsers())
	v.Routes, v.Visible = newRouteCache(v, c.CacheBytes), newVisibility(v, c.Visible)
	return v
}

// Config configures a View.
type Config struct {
	Strategy   string
	CacheBytes int
	// NoMember is called for each message for which a Shared Subscription had no member.
	NoMember func(*shoalpb.Message)
	Visible  prometheus.Observer
	// Detection is that of cluster.Config.
	Detection lease.Detection
}

// Resolve returns where the messages of a topic go. ok is false if the lease did not hold from
// before the match until after it: another node may have acknowledged a subscription that the
// match has not seen. The targets are shared: do not change them.
func (v *View) Resolve(topic string) (t *directory.Targets, ok bool) {
	claim := v.Lease.claim()
	t = v.Routes.Match(topic)
	return t, v.Lease.holds(claim)
}

// Certain calls f, which reads the directory. It returns true if the lease held all the time,
// as Resolve does.
func (v *View) Certain(f func()) bool {
	claim := v.Lease.claim()
	f()
	return v.Lease.holds(claim)
}

// ServerOf is the raft server of a node, "node/disk".
func ServerOf(n directory.Node) string { return n.Info.Node + "/" + n.Info.Disk }

// KnownBoot is the highest boot that this directory copy knows of a server, 0 for none.
func (v *View) KnownBoot(server string) (boot uint64) {
	v.Read(func(d *Machine) {
		if x, ok := d.Node(raftgroup.NodeOf(server)); ok && ServerOf(x) == server {
			boot = x.Info.Boot
		}
	})
	return boot
}

// Nodes returns the members of the cluster, also those that are down.
func (v *View) Nodes() (nodes []directory.Node) {
	v.Read(func(d *Machine) { nodes = d.Nodes() })
	return nodes
}

// IsAnyProcessInGrace reports whether a fenced process may still come back with its messages.
func (v *View) IsAnyProcessInGrace() (some bool) {
	v.Read(func(d *Machine) { some = d.HasGraces() })
	return some
}
