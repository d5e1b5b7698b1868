package report

import (
	"encoding/hex"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Status is what one node knows of itself and its cluster.
type Status struct {
	Node string `json:"node"`
	// Disk: identifies the node's data directory.
	Disk string `json:"disk"`
	// Boot: increases with each start of the node.
	Boot      uint64 `json:"boot"`
	ClusterID string `json:"cluster_id"`
	// Version is the version of the cluster: what all nodes support.
	Version uint32 `json:"version"`
	Build   string `json:"build"`
	// Ready: clients can be served.
	Ready bool `json:"ready"`
	// Reason says why the node is not ready.
	Reason string `json:"reason,omitempty"`
	// Lease: the node has a lease, which permits it to serve clients.
	Lease bool `json:"lease"`
	// DiskFree: free bytes on the disk; 0 if unknown.
	DiskFree uint64 `json:"disk_free"`
	// Listeners are the listeners of this node for clients.
	Listeners []Listener `json:"listeners,omitempty"`
	// Figures are the node's statistics of its clients, by the names of the topics below $SYS/broker.
	Figures map[string]float64 `json:"figures,omitempty"`
	Nodes   []NodeStatus       `json:"nodes"`
	Groups  []GroupStatus      `json:"groups"`
	// Placement says where the replicas of shards should be.
	Placement []PlacementStatus `json:"placement"`
	// ReplicaCount is how many replicas each shard has if there are enough nodes.
	ReplicaCount int `json:"replica_count"`
	// Voters are the servers, node/disk, that vote in the directory.
	Voters []string `json:"voters,omitempty"`
	// Repairs has the nodes that are down and still have replicas.
	Repairs []Repair `json:"repairs,omitempty"`
	// Slow: nodes and shards that have delayed others for more than a second.
	Slow []string `json:"slow,omitempty"`
	// CutLinks are the links from this node that do not work.
	CutLinks []CutLink `json:"cut_links,omitempty"`
	// RoundTrips has the shortest recent round trip from this node to each other one, in milliseconds.
	RoundTrips map[string]float64 `json:"round_trips_ms,omitempty"`
	// Waiting says what keeps replicas from moving to where they should be.
	//
	// Only the directory's leader sets it.
	Waiting string `json:"waiting,omitempty"`
}

// Listener is an address at which clients connect to a node.
type Listener struct {
	Name string `json:"name"`
	// host:port, or unix: followed by a path.
	Addr string `json:"addr"`
	// mqtt, or ws for MQTT over WebSocket.
	Protocol string `json:"protocol" jsonschema:"enum=mqtt,enum=ws"`
	TLS      bool   `json:"tls"`
	// AllowAnonymous: clients need no authentication there.
	AllowAnonymous bool `json:"allow_anonymous"`
}

// PlacementStatus says where the replicas of a shard should be.
type PlacementStatus struct {
	Group string `json:"group"`
	// node/disk, the preferred leader first.
	Replicas []string `json:"replicas"`
	// It counts changes; 1 is the placement with which the cluster was created.
	Version uint64 `json:"version"`
	// Joining is the replica that is being added.
	Joining string `json:"joining,omitempty"`
	// Leaving is the replica that is being removed.
	Leaving string `json:"leaving,omitempty"`
	// Slots is how many of the 1,024 slots of Client Identifiers the shard has.
	Slots int `json:"slots"`
}

// NodeStatus describes a node as the directory knows it.
type NodeStatus struct {
	Node string `json:"node"`
	Disk string `json:"disk"`
	Boot uint64 `json:"boot"`
	Up   bool   `json:"up"`
	// DownSeconds is how long it has been down, not counting times in which the cluster did not work.
	DownSeconds int `json:"down_seconds,omitempty"`
	// Drained means that an operator has asked to drain it.
	Drained bool `json:"drained,omitempty"`
	// It is being removed.
	Leaving bool `json:"leaving,omitempty"`
	// This and version are those of its latest process.
	Build   string `json:"build"`
	Version uint32 `json:"version"`
	RPC     string `json:"rpc_addr"`
	HTTP    string `json:"http_addr"`
	MQTT    string `json:"mqtt_addr"`
	Host    string `json:"host,omitempty"`
	Zone    string `json:"zone,omitempty"`
}

// GroupStatus is a node's replica of a raft group: of a shard, or of the directory.
type GroupStatus struct {
	Group string `json:"group"`
	// State: Leader, Follower, or another state of raft.
	State  string `json:"state"`
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	// Applied is the index of the last log entry that was applied.
	Applied  uint64   `json:"applied"`
	Replicas []string `json:"replicas"`
	// The figures from here to bytes are set for shards only.
	Sessions int `json:"sessions"`
	// Subscriptions are the subscriptions of persistent sessions.
	Subscriptions int `json:"subscriptions"`
	// Shared is how many of these are Shared Subscriptions.
	Shared int `json:"shared_subscriptions"`
	// Queued is the number of messages in the queues of persistent sessions.
	Queued int `json:"queued"`
	// Dropped: messages for which queues of persistent sessions had no room, since the cluster was created.
	Dropped  uint64 `json:"dropped"`
	Retained int    `json:"retained"`
	// Outbox: messages that still have to be sent to other shards or nodes.
	Outbox int `json:"outbox"`
	// Bytes is the size of the retained messages and of those in queues.
	Bytes int `json:"bytes"`
	// FileBytes is how much of its state file is in use.
	FileBytes uint64 `json:"file_bytes"`
	// BacklogBytes is the size of the files of its long queues.
	BacklogBytes uint64 `json:"backlog_bytes,omitempty"`
	// Copy: present while it fetches the files of long queues.
	Copy *CopyProgress `json:"copy,omitempty"`
	// AwaitedFiles is how many of these files are damaged or missing here, and may be intact on another replica.
	AwaitedFiles int `json:"awaited_files,omitempty"`
}

// Status returns the present status of this node.
func (n *Reporter) Status() Status {
	s := Status{
		Node: n.peers.Node(), Disk: n.c.DiskID, Boot: n.c.Boot, ClusterID: n.peers.Cluster(), Build: n.c.Build,
		Listeners: n.c.Listeners, Figures: n.links.Figures(), Nodes: []NodeStatus{}, Groups: []GroupStatus{}, Placement: []PlacementStatus{},
	}
	if err := n.c.Ready(); err != nil {
		s.Reason = err.Error()
	}
	s.Ready = s.Reason == ""
	s.Slow, s.CutLinks, s.RoundTrips = n.slowReasons(), n.cutLinks(), n.roundTrips()
	s.Lease = n.view.Lease.IsValid()
	if free, err := n.c.Disk.FreeBytes(); err == nil {
		s.DiskFree = free
	}
	if p := n.links.Process(); p != nil {
		s.Boot = max(p.Boot(), p.N.Boot.Load())
	}
	s.Waiting = n.control.WaitsFor()
	n.readDirectory(&s)
	for _, g := range n.replicas.All() {
		s.Groups = append(s.Groups, groupStatus(g))
	}
	return s
}

// Place returns the position of this node, from 0, among the nodes of its cluster, so that they can take turns.
func (n *Reporter) Place() (position, nodes int) {
	self, after := n.peers.Node(), 0
	n.view.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			if x.Info.Node < self {
				position++
			} else if x.Info.Node > self {
				after++
			}
		}
	})
	return position, position + 1 + after
}

// readDirectory adds to s what this node's copy of the directory says.
func (n *Reporter) readDirectory(s *Status) {
	s.Voters = n.directoryVoters()
	n.view.Read(func(d *routing.Machine) {
		s.Version, s.ReplicaCount, s.Repairs = d.Version(), d.ReplicaCount(), n.repairs(d)
		for _, x := range d.Nodes() {
			s.Nodes = append(s.Nodes, NodeStatus{
				Node: x.Info.Node, Disk: x.Info.Disk, Boot: x.Info.Boot, Up: x.Up, DownSeconds: int(n.control.DownFor(x).Seconds()),
				Drained: x.Drained, Leaving: x.Leaving, Build: x.Info.Build, Version: x.Info.Version,
				RPC: x.Info.RpcAddr, HTTP: x.Info.HttpAddr, MQTT: x.Info.MqttAddr, Host: x.Info.Host, Zone: x.Info.Zone,
			})
		}
		slots := make([]int, d.Shards()+1)
		for slot := range directory.Slots {
			slots[d.ShardOfSlot(slot)]++
		}
		for id := uint32(1); id <= d.Shards(); id++ {
			p := d.Placed(id)
			s.Placement = append(s.Placement, PlacementStatus{shoalpb.GroupName(id), p.Replicas, p.Version, p.Joining, p.Leaving, slots[id]})
		}
	})
}

func groupStatus(g *raftgroup.Replica) GroupStatus {
	now := g.Status()
	s := GroupStatus{Group: g.Name(), State: now.State, Leader: now.Leader, Term: now.Term, Applied: now.Applied, Replicas: []string{}}
	for _, x := range now.Servers {
		s.Replicas = append(s.Replicas, fmt.Sprintf("%s (%s)", raftgroup.NodeOf(string(x.ID)), suffrage(x.Suffrage)))
	}
	if g.ID() != 0 {
		size, free := g.State().Usage()
		s.FileBytes = size - min(size, free)
		s.BacklogBytes, s.Copy = g.State().PartUsage().DiskBytes, copyProgress(g.Parts.Status().Copy)
		for _, p := range leader.BadPartsOf(leader.Replica{Replica: g}) {
			if !p.Lost {
				s.AwaitedFiles++
			}
		}
		leader.Replica{Replica: g}.Read(func(m *leader.Machine) {
			stats := m.Stats()
			s.Sessions, s.Queued, s.Retained, s.Outbox = stats.Sessions, stats.Queued, stats.Retained, stats.OutboxEntries
			s.Subscriptions, s.Shared, s.Bytes = stats.Subscriptions, stats.Shared, stats.BodyBytes-stats.Bodies*body.Overhead
			s.Dropped = stats.QueueFull + stats.Rejected + stats.DroppedOldest + stats.Denied + stats.TooLarge
		})
	}
	return s
}

func suffrage(s raft.ServerSuffrage) string {
	if s == raft.Voter {
		return "voter"
	}
	return "non-voter"
}

// GroupDigest is a hash of the state of one replica. Replicas that have applied the same index have the same hash.
//
// A difference means that their states have diverged.
type GroupDigest struct {
	Group   string `json:"group"`
	Applied uint64 `json:"applied"`
	Digest  string `json:"digest"`
}

// Digests hashes the state of every replica on this node. The time depends on the size of the
// state, and the group applies no entries meanwhile.
func (n *Reporter) Digests() []GroupDigest {
	list := []GroupDigest{}
	for _, g := range n.replicas.All() {
		g.Read(func(m raftgroup.Machine) {
			sum := m.Digest()
			list = append(list, GroupDigest{g.Name(), m.Applied(), hex.EncodeToString(sum[:])})
		})
	}
	return list
}
