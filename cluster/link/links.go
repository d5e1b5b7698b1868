package link

import (
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
)

// Links serves the MQTT side of this node: it opens sessions, sends publishes to shards and
// other nodes, and registers routes for transient subscribers. Connections and streams, which
// other nodes know by number, belong to the present process. Safe for concurrent use.
type Links struct {
	// Node is embedded because its fields and methods are part of this type's API.
	*outbound.Node
	proc     atomic.Pointer[Process]
	searches retainedSearches
	stops    nodeStops
	// held has a channel for each client whose connections wait: see HoldOpens.
	held sync.Map
}

// New returns the links of a node. It also creates the leads of the node's shards, which reach
// processes through the links; lead configures them.
func New(c outbound.Config, replicas *raftgroup.Replicas, lead leader.Config) *Links {
	n := &Links{Node: &outbound.Node{Config: c, View: lead.Peers.View(), Peers: lead.Peers, Replicas: replicas, Dropped: lead.Dropped, Events: lead.Events}}
	n.searches.node = n.Node
	n.ToMember, n.Takes = n.Refused, n.acceptForward
	n.RetainedReader = leader.NewRegisters(c.Tasks, n.Peers, n.AcceptSettle)
	n.RetainedReader.WarnTo(c.Log)
	lead.Registers, lead.Processes = n.RetainedReader, n
	lead.Slow = n.Slow
	lead.IsFull = func(group uint32) bool { return c.Space.IsFull(group) }
	n.Leads = leader.NewLeads(lead)
	return n
}

// Attach sets the broker that delivers to transient subscribers. Call it before the first
// client connects.
func (n *Links) Attach(local outbound.Local) { n.Local.Store(&local) }

// Scarce implements broker.Cluster.
func (n *Links) Scarce(memory bool) { n.Node.Scarce.Store(memory) }

// IsAway implements broker.Cluster.
func (n *Links) IsAway(client string) bool {
	p := n.Process()
	return p != nil && p.IsAway(client)
}

// Serves reports whether this node has a lease. Without one, the packets of clients have to wait.
func (n *Links) Serves() bool { return n.View.Lease.IsValid() }

// Process is the present process of this node, nil if it has none.
func (n *Links) Process() *Process { return n.proc.Load() }

// Begin creates a process and makes it the present one. The caller has to start it.
func (n *Links) Begin(boot uint64, shards int) *Process {
	p := newProcess(n, boot, shards)
	n.proc.Store(p)
	n.Boot.Store(boot)
	return p
}

// End leaves the node without a process until the next Begin.
func (n *Links) End() {
	n.proc.Store(nil)
	n.Boot.Store(0)
}
