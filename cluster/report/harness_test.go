//test:package slow

package report

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/node/control"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// rig is node a, which leads the directory and the only shard of a cluster, and has clients. Node b
// answers what the test says, node c is down.
type rig struct {
	*clustertest.Node
	*Reporter
	inventory *Inventory
	questions *Questions
	metrics   *Metrics
	disk      disks
	ready     error
	b         *neighbour
	members   []gossip.Member
	t         *testing.T
	g         leader.Replica
	sent      uint64 // commands of node b
}

// disks has what a rig says about its disk.
type disks struct {
	busy      time.Duration
	slow, low bool
	free      uint64
}

func (d *disks) Busy() time.Duration { return d.busy }
func (d *disks) IsSlow() bool        { return d.slow }
func (d *disks) IsLow() bool         { return d.low }
func (d *disks) IsFull(uint32) bool  { return d.low }
func (d *disks) AnyFull() bool       { return d.low }
func (d *disks) FreeBytes() (uint64, error) {
	if d.free == 0 {
		return 0, errors.New("unknown")
	}
	return d.free, nil
}

func newRig(t *testing.T) *rig {
	x := &rig{Node: clustertest.New(t, "a"), t: t, b: &neighbour{}, metrics: NewMetrics()}
	tasks := task.NewSet(t.Context())
	t.Cleanup(tasks.Wait)
	ready := func() error { return x.ready }
	members := func() []gossip.Member { return x.members }
	clocks := peers.NewClocks(x.Peers, nil)
	links := link.New(outbound.Config{
		Tasks: tasks, Log: x.Log, Ready: func() error { return nil }, Space: &x.disk,
		OpensRefused: x.metrics.OpensRefused, TakeoverAsked: x.metrics.TakeoverAsked,
	}, &x.Replicas, leader.Config{
		Peers: x.Peers, Clocks: clocks, Dropped: x.metrics.Dropped, Limits: func(uint32, uint32) shard.Limits { return shard.FirstLimits },
		Step: func(context.Context, string) {}, Fatal: func(err error) { t.Error(err) },
	})
	controller := control.New(control.Config{
		Log: x.Log, Heard: members, Birth: func(context.Context, routing.Replica) {}, Late: x.metrics.Late, Step: func(context.Context, string) {},
	}, x.Peers, &x.Replicas)
	x.Reporter = New(Config{
		DiskID: clustertest.Disk, Boot: 1, Build: "v1", Log: x.Log, Ready: ready, Disk: &x.disk, Clocks: clocks, Members: members,
	}, links, controller, &x.Replicas)
	x.inventory = NewInventory(links, x.Log)
	x.questions = NewQuestions(answerQuestion, x.Peers)

	x.OpenDirectory(nil, links.Leads.Fenced)
	x.Create(1, "a", "b", "c")
	x.Down("c", 1)
	x.Answer("b", x.b)
	x.HoldLease()
	clock := raftgroup.NewClock(task.BootTime)
	x.g = leader.Replica{Replica: x.Open(raftgroup.Config{
		ID: 1, Clock: clock, Fresh: links.Leads.Machine(shard.Config{Group: 1, Life: 1}, clock), Lead: links.Leads.Run,
	})}
	tasks.Run(x.View.Visible.Run)
	tasks.Run(func(ctx context.Context) { // all nodes know all routes
		task.Every(ctx, time.Millisecond, func() {
			x.View.Lease.Told(99, x.View.Index())
			x.View.Visible.Wake.Set()
		})
	})
	process := links.Begin(1, 1)
	process.Start()
	t.Cleanup(process.Tasks.Wait)
	return x
}

// answerQuestion is how this node answers, and node b too.
func answerQuestion(question string, query []byte) ([]byte, error) {
	if question != "time" {
		return nil, ErrUnknownQuestion
	}
	return append([]byte("now, "), query...), nil
}

// client is a connection of node a.
type client struct {
	session.Link
	about session.Client
	lost  chan error
}

func (c *client) Deliver([]session.Delivery) {}
func (c *client) Superseded()                { c.Lost(session.ErrNotOwner) }

func (c *client) WasPrompted() bool { return false }

func (c *client) Describe(string) session.Client { return c.about }
func (c *client) Lost(err error) {
	select {
	case c.lost <- err:
		go c.Close(session.CloseRequest{})
	default:
	}
}

// connect connects a client to node a.
func (x *rig) connect(r session.OpenRequest) *client {
	x.t.Helper()
	c := &client{lost: make(chan error, 1)}
	r.Window = 10
	done := make(chan error)
	x.links.Open(r, c, func(l session.Link, _ session.Opened, err error) {
		c.Link = l
		done <- err
	})
	if err := <-done; err != nil {
		x.t.Fatalf("connect %s: %v", r.Client, err)
	}
	return c
}

// commit has node b send commands to the shard, and returns the answer to the last one.
func (x *rig) commit(commands ...*shoalpb.Command) *shoalpb.Answer {
	x.t.Helper()
	b := &shoalpb.Batch{Node: "b", Boot: 1, Target: 1, TargetLife: 1, First: x.sent + 1, Commands: commands}
	x.sent += uint64(len(commands))
	answer := make(chan *shoalpb.Answer, 1)
	x.g.Propose(x.t.Context(), &shoalpb.Proposal{Batch: b}, func(r raftgroup.Result, err error) {
		if err != nil || r.Batch.Refusal != 0 {
			x.t.Errorf("%v: %v, %v", commands, r.Batch, err)
		}
		last := &shoalpb.Answer{}
		for _, a := range r.Batch.GetAnswers() {
			last = a
		}
		answer <- last
	})
	return <-answer
}

// neighbour is node b.
type neighbour struct {
	peerpb.UnimplementedPeerServer
	mu      sync.Mutex
	old     bool // it has an older version, which knows only Hello
	silent  bool
	status  []byte
	kicked  []string
	clients map[string]*shoalpb.ClientInfo
	traces  *Traces // what happens there; nil for an older version
}

func (m *neighbour) Watch(r *shoalpb.WatchRequest, stream grpc.ServerStreamingServer[shoalpb.WatchReply]) error {
	if m.traces == nil {
		return m.UnimplementedPeerServer.Watch(r, stream)
	}
	return m.traces.ServeWatch(r, stream)
}

// check returns an error if the node does not answer.
func (m *neighbour) check() error {
	switch {
	case m.silent:
		return status.Error(codes.Unavailable, "the network is down")
	case m.old:
		return status.Error(codes.Unimplemented, "unknown method")
	}
	return nil
}

func (m *neighbour) set(old, silent bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.old, m.silent = old, silent
}

func (m *neighbour) Hello(context.Context, *shoalpb.HelloRequest) (*shoalpb.HelloReply, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.silent {
		return nil, m.check()
	}
	return &shoalpb.HelloReply{Status: m.status}, nil
}

func (m *neighbour) Ask(_ context.Context, r *shoalpb.AskRequest) (*shoalpb.AskReply, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.check(); err != nil {
		return nil, err
	}
	answer, err := answerQuestion(r.Question, r.Query)
	return &shoalpb.AskReply{Answer: answer}, err
}

func (m *neighbour) Kick(_ context.Context, r *shoalpb.KickRequest) (*shoalpb.KickReply, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.check(); err != nil {
		return nil, err
	}
	m.kicked = append(m.kicked, fmt.Sprint(r.Client, " of boot ", r.Boot))
	return &shoalpb.KickReply{Found: m.clients[r.Client] != nil}, nil
}

func (m *neighbour) Clients(_ context.Context, r *shoalpb.ClientsRequest) (*shoalpb.ClientsReply, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.check(); err != nil {
		return nil, err
	}
	reply := &shoalpb.ClientsReply{}
	for _, c := range r.List {
		info := m.clients[c.Client]
		if info == nil {
			info = &shoalpb.ClientInfo{Client: c.Client, Gone: true}
		}
		reply.Clients = append(reply.Clients, info)
	}
	return reply, nil
}
