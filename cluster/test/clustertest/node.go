// Package clustertest runs one node of a cluster in a test, for the packages below cluster.
//
// The node has the directory and any groups that the test opens, and leads them alone. It has
// no gossip, no clients and no lease unless the test gives it one. Other nodes are entries of
// the directory. A test can answer the calls that the node makes to them, over a network in memory.
//
// The node has the timeouts of production, so tests should run in worldtest.Run.
package clustertest

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
	"github.com/shoalmq/shoal/storage"
	"github.com/shoalmq/shoal/storage/storagetest"
)

const (
	// ClusterID is the id of the cluster that Create creates.
	ClusterID = "c"
	// Disk is the disk of each of its nodes.
	Disk = "d"
	// patience is how long a test waits for what must come.
	patience = time.Minute
)

// Node is a node with the parts that package cluster would give it.
type Node struct {
	Replicas raftgroup.Replicas
	View     *routing.View
	Peers    *peers.Peers
	Log      *slog.Logger
	// FlushTime is a time.Duration that each flush of its disk takes.
	FlushTime atomic.Int64

	t    testing.TB
	name string
	dir  *storage.Dir
	logs *storage.Log
	mux  *raftnet.Mux
	net  *worldtest.Stack

	mu    sync.Mutex
	addrs map[string]string // addresses of the nodes for which the test answers
}

// New opens the data directory of a node. The node has no replicas yet.
func New(t testing.TB, name string) *Node {
	t.Helper()
	storagetest.InMemory()
	n := &Node{t: t, name: name, Log: slog.New(slog.DiscardHandler), addrs: make(map[string]string)}
	n.View = routing.New(name, &n.Replicas, routing.Config{
		CacheBytes: 1 << 20, NoMember: func(*shoalpb.Message) {},
		Visible: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "visible"}),
	})
	n.net = worldtest.NewNetwork(1).Stack(1)
	pool := raftnet.NewPool(raftnet.PoolConfig{Resolve: n.resolve, Dial: n.dial})
	cluster := func() string { return ClusterID }
	n.Peers = peers.New(name, pool, &n.Replicas, n.View, func() []gossip.Member { return nil }, cluster)
	var err error
	n.dir, err = storage.Open(t.TempDir(), storage.Options{NodeID: name, BeforeSync: func(string) { time.Sleep(time.Duration(n.FlushTime.Load())) }})
	n.must(err)
	n.logs, err = n.dir.OpenLog(storage.LogOptions{})
	n.must(err)
	n.mux = raftnet.NewMux(n.server(), cluster, pool, grpc.NewServer(raftnet.ServerOptions(name, nil, nil)...), n.Log)
	t.Cleanup(func() {
		for _, end := range []func() error{n.mux.Close, pool.Close, n.logs.Close, n.dir.Close} {
			if err := end(); err != nil {
				t.Error(err)
			}
		}
	})
	return n
}

func (n *Node) server() string { return n.name + "/" + Disk }

func (n *Node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// Open opens a replica of a group and returns it when the node leads the group. The fields of c
// that are the same for all groups may be missing.
func (n *Node) Open(c raftgroup.Config) *raftgroup.Replica {
	n.t.Helper()
	var err error
	c.State, err = n.dir.OpenState(c.ID)
	n.must(err)
	c.Self, c.Founders = raft.ServerID(n.server()), raftgroup.Voters([]string{n.server()})
	c.Logs, c.Mux, c.Election, c.Format = n.logs.Group(c.ID), n.mux, lease.Normal.Election, n.View.Format
	c.DirtyLimit, c.Unsaved = cmp.Or(c.DirtyLimit, raftgroup.CheckpointBytes), task.NewSignal()
	c.Took, c.Log = func(time.Duration) {}, n.Log
	c.Fatal = func(err error) { n.t.Error(err) }
	if c.Lead == nil {
		c.Lead = func(context.Context, *raftgroup.Replica, uint64) func() { return func() {} }
	}
	g, err := raftgroup.Open(context.Background(), c)
	n.must(err)
	n.Replicas.Add(g)
	n.t.Cleanup(func() {
		if err := g.Close(); err != nil {
			n.t.Error(err)
		}
		n.Replicas.Take(c.ID)
		if err := g.State().Close(); err != nil {
			n.t.Error(err)
		}
	})
	Eventually(n.t, "the node leads "+g.Name(), g.Leads)
	return g
}

// OpenDirectory opens the directory. lead, if not nil, is its raftgroup.Config.Lead. moved, if
// not nil, is called when nodes have changed.
func (n *Node) OpenDirectory(lead func(context.Context, *raftgroup.Replica, uint64) func(), moved func()) routing.Replica {
	n.t.Helper()
	if moved == nil {
		moved = func() {}
	}
	return routing.Replica{Replica: n.Open(raftgroup.Config{
		Fresh:   n.View.Fresh(func(eff *directory.Effects, fence uint64) { n.View.Moved(eff, fence, moved) }),
		SetBack: n.View.Lease.SetBack, Lead: lead,
	})}
}

// Commit commits a change of the directory, which must accept it.
func (n *Node) Commit(p *shoalpb.Proposal) {
	n.t.Helper()
	refused, err := n.View.Replica().Commit(n.t.Context(), p)
	if err != nil || refused != "" {
		n.t.Fatalf("commit %v: %v %s", p, err, refused)
	}
}

// Create creates the cluster with these nodes, in the order of their names. The first process
// of each is up.
func (n *Node) Create(shards uint32, nodes ...string) {
	n.t.Helper()
	b := &shoalpb.Birth{ClusterId: ClusterID, Version: logformat.LastFormat, Shards: shards}
	for _, node := range nodes {
		b.Members = append(b.Members, &shoalpb.NodeDisk{Node: node, Disk: Disk})
	}
	n.Commit(&shoalpb.Proposal{Birth: b})
	for _, node := range nodes {
		n.Up(node, Disk, 1)
	}
}

// Info describes a process as it would announce itself.
func Info(node, disk string, boot uint64) *shoalpb.NodeInfo {
	return &shoalpb.NodeInfo{
		Node: node, Disk: disk, Boot: boot, Version: logformat.LastFormat, RpcAddr: node + ":7947", MqttAddr: node + ":1883",
	}
}

// Up records that a process is up.
func (n *Node) Up(node, disk string, boot uint64) {
	n.t.Helper()
	info := Info(node, disk, boot)
	n.Commit(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: info}})
}

// Down records that a process has ended.
func (n *Node) Down(node string, boot uint64) {
	n.t.Helper()
	n.Commit(&shoalpb.Proposal{NodeDown: &shoalpb.NodeDown{Node: node, Boot: boot}})
}

// HoldLease gives this node a lease until the test ends.
func (n *Node) HoldLease() {
	n.View.Lease.Begin(1)
	time.Sleep(time.Nanosecond) // a grant counts only if it was asked for after Begin
	n.View.Lease.Grant(1, task.BootTime())
	renewing := task.NewSet(n.t.Context())
	renewing.Run(func(ctx context.Context) {
		task.Every(ctx, lease.Normal.Renew, func() { n.View.Lease.Grant(1, task.BootTime()) })
	})
	n.t.Cleanup(renewing.Wait)
}

// Answer makes s answer the calls to another node.
func (n *Node) Answer(node string, s peerpb.PeerServer) {
	n.t.Helper()
	l, err := n.net.Listen(":0")
	n.must(err)
	server := grpc.NewServer(raftnet.ServerOptions(node, nil, nil)...)
	peerpb.RegisterPeerServer(server, s)
	go server.Serve(l)
	n.t.Cleanup(server.Stop)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addrs[node] = l.Addr().String()
}

func (n *Node) dial(ctx context.Context, _ string, _ raftnet.Class, hostport string) (net.Conn, error) {
	return n.net.Dial(ctx, hostport)
}

func (n *Node) resolve(node string) ([]string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if addr := n.addrs[node]; addr != "" {
		return []string{addr}, nil
	}
	return nil, fmt.Errorf("node %s has no address", node)
}

// Context returns a context that ends with the test, or when what the test waits for is
// overdue.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// Eventually waits until f returns true.
func Eventually(t testing.TB, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !f(); {
		if time.Now().After(end) {
			t.Fatalf("not in time: %s", what)
		}
		task.Pause(context.Background(), time.Millisecond)
	}
}

// Counted returns the value of a counter: of one without labels, or of that with this label.
func Counted(t testing.TB, c prometheus.Collector, label string) int {
	t.Helper()
	registry := prometheus.NewRegistry()
	registry.MustRegister(c)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.Metric {
			if len(m.Label) == 0 || m.Label[0].GetValue() == label {
				return int(m.Counter.GetValue())
			}
		}
	}
	return 0
}
