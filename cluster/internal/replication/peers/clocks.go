package peers

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Clocks has the clocks by which shards measure time, and the differences between this node's
// wall clock and those of other nodes.
type Clocks struct {
	peers     *Peers
	Boot      func() time.Duration // the boot-time clock
	wallClock func() time.Time     // the wall clock
	// machine and synchronised are as in task.ClockHooks.
	machine      uint64
	synchronised func() bool
	// Look is how often a leader checks a boot-time clock that may jump in tests; 0 for a real
	// one.
	Look time.Duration
	// Steps, if not nil, calls read and adds the jumps of the wall clock to the reading. It is set
	// before the first call of Own.
	Steps func(read func() *shoalpb.ClockReading) *shoalpb.ClockReading
	// Offsets says by how much the wall clock of each other node is ahead; nil before the
	// first comparison.
	Offsets atomic.Pointer[map[string]time.Duration]
	// AwaitingNTP counts the groups that this node leads, and that wait for NTP to confirm a downtime.
	AwaitingNTP atomic.Int32
	// Unconfirmed is the last downtime of which such a group has counted only an hour; nil if there was none.
	Unconfirmed atomic.Pointer[Downtime]
}

// Downtime is a time in which all nodes were down, according to their wall clocks.
type Downtime struct {
	// Ended is on the boot-time clock.
	Length, Ended time.Duration
	// HadNTP: the clocks were synchronised before it.
	HadNTP bool
}

func NewClocks(p *Peers, hooks *task.ClockHooks) *Clocks {
	c := &Clocks{peers: p, Boot: task.BootTime, wallClock: time.Now, machine: machineBootID(), synchronised: isKernelSynchronised}
	if hooks != nil {
		c.Boot, c.wallClock, c.Look, c.machine, c.synchronised = hooks.Boot, hooks.Wall, hooks.Look, hooks.Machine, hooks.Synchronised
	}
	return c
}

// Wall is the wall clock in milliseconds since 1970, and 0 before that.
func (c *Clocks) Wall() uint64 { return uint64(max(c.wallClock().UnixMilli(), 0)) }

// IsSynchronised reports whether a time server keeps the wall clock right.
func (c *Clocks) IsSynchronised() bool { return c.synchronised != nil && c.synchronised() }

// TrustedWall is Wall for a decision that deletes something. It is 0 while the machine has just started, and NTP has
// not confirmed its clock.
func (c *Clocks) TrustedWall() uint64 {
	if c.Boot() < bootDoubtTime && !c.IsSynchronised() {
		return 0
	}
	return c.Wall()
}

// Own reads this node's clocks.
func (c *Clocks) Own() *shoalpb.ClockReading {
	if c.Steps == nil {
		return c.readOwn()
	}
	return c.Steps(c.readOwn)
}

// readOwn reads both clocks at one moment. A pause of the process between them would look like a step.
func (c *Clocks) readOwn() *shoalpb.ClockReading {
	synchronised := c.IsSynchronised() // first, so that it does not vouch for the time before a correction
	for {
		if up, wall := c.Boot(), c.Wall(); c.Boot()-up < 100*time.Millisecond {
			return &shoalpb.ClockReading{Node: c.peers.Node(), Machine: c.machine, UptimeMs: uint64(up.Milliseconds()), WallMs: wall, Synchronised: synchronised}
		}
	}
}

// Tell adds this node's clocks to the answer to a Hello.
func (c *Clocks) Tell(reply *shoalpb.HelloReply) {
	own := c.Own()
	reply.Machine, reply.UptimeMs, reply.WallMs, reply.Synchronised = own.Machine, own.UptimeMs, own.WallMs, own.Synchronised
	reply.SetBackMs, reply.SetBackForMs, reply.SetForwardMs = own.SetBackMs, own.SetBackForMs, own.SetForwardMs
}

// Ask reads the clocks of other nodes, and leaves out those that do not answer. Once half of them have
// answered, which is a majority with this node, it waits only stragglerWait for the rest.
func (c *Clocks) Ask(parent context.Context, nodes []string) (list []*shoalpb.ClockReading) {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	answers := make(chan *shoalpb.ClockReading, len(nodes))
	for _, node := range nodes {
		go func() { answers <- c.read(ctx, node) }()
	}
	for range nodes {
		r := <-answers
		if r == nil {
			continue
		}
		if list = append(list, r); len(list) == (len(nodes)+1)/2 {
			defer time.AfterFunc(stragglerWait, cancel).Stop()
		}
	}
	return list
}

// read asks another node for its clocks. It returns nil if there is no answer.
func (c *Clocks) read(ctx context.Context, node string) *shoalpb.ClockReading {
	peer, err := c.peers.Client(node)
	if err != nil {
		return nil
	}
	r, err := peer.Hello(ctx, &shoalpb.HelloRequest{ClusterId: c.peers.Cluster()})
	if err != nil || r.WallMs == 0 {
		return nil
	}
	return &shoalpb.ClockReading{
		Node: node, Machine: r.Machine, UptimeMs: r.UptimeMs, WallMs: r.WallMs, Synchronised: r.Synchronised,
		SetBackMs: r.SetBackMs, SetBackForMs: r.SetBackForMs, SetForwardMs: r.SetForwardMs,
	}
}

// Median returns the wall time of the cluster, which one wrong clock among three does not change: the median
// of the nodes that are up and answer. With an even number of them, early and late are the two in the middle.
func (c *Clocks) Median(parent context.Context) (early, late time.Time) {
	ctx, cancel := context.WithTimeout(parent, WallTimeout)
	defer cancel()
	walls := []uint64{c.Wall()}
	for _, r := range c.Ask(ctx, c.others()) {
		walls = append(walls, r.WallMs)
	}
	slices.Sort(walls)
	return time.UnixMilli(int64(walls[(len(walls)-1)/2])), time.UnixMilli(int64(walls[len(walls)/2]))
}

// others returns the other nodes that are up.
func (c *Clocks) others() (nodes []string) {
	c.peers.View().Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			if x.Up && x.Info.Node != c.peers.Node() {
				nodes = append(nodes, x.Info.Node)
			}
		}
	})
	return nodes
}

// offset asks another node for its time, and returns by how much its wall clock is ahead of
// this one's. The result is the smallest possible difference, because the exact moment of the
// answer is not known.
func (c *Clocks) offset(ctx context.Context, node string) (ahead time.Duration, ok bool) {
	asked := c.Wall()
	r := c.read(ctx, node)
	if r == nil {
		return 0, false
	}
	between := func(from, to uint64) time.Duration { return time.Duration(to-from) * time.Millisecond }
	switch answered := c.Wall(); {
	case answered < asked: // this node's clock has been set back
		return 0, false
	case r.WallMs < asked:
		return -between(r.WallMs, asked), true
	case r.WallMs > answered:
		return between(answered, r.WallMs), true
	}
	return 0, true
}

// Compare measures how the wall clocks of all nodes that are up differ from this one's, for
// the metric.
func (c *Clocks) Compare(parent context.Context) {
	ctx, cancel := context.WithTimeout(parent, WallTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	offsets := make(map[string]time.Duration)
	for _, node := range c.others() {
		asking.Go(func() {
			if ahead, ok := c.offset(ctx, node); ok {
				mu.Lock()
				offsets[node] = ahead
				mu.Unlock()
			}
		})
	}
	asking.Wait()
	c.Offsets.Store(&offsets)
}
