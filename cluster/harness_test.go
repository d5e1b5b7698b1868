//test:package norace
//test:package slow

package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// patience is how long a test waits for what must come, in virtual time.
const patience = time.Minute

func TestMain(m *testing.M) { worldtest.Main(m) }

// runCase runs a subtest in virtual time.
func runCase(t *testing.T, name string, f func(t *testing.T)) {
	t.Run(name, func(t *testing.T) { worldtest.Run(t, f) })
}

// testCluster is a cluster in one process, made by the production constructor.
// Its methods are called by the test's goroutine, those that say so by any.
type testCluster struct {
	t      testing.TB
	dir    string
	names  []string
	size   int
	parts  int
	log    *slog.Logger
	net    *network          // nil on the real clock
	time   *testTime         // nil if the shards' clocks never jump
	fronts map[string]string // where the clients are; nil: where the scenario says
	// changes to the nodes' configuration.
	changes []func(*Config)
	powered context.Context // ends when all nodes have closed, which releases their disks

	mu    sync.Mutex
	nodes map[string]*testNode // that run
	disks map[string]*worldtest.Disk
}

// testNode is a node with a front end that keeps what it is given.
type testNode struct {
	*Node
	clustertest.IdleLocal
	halt func()      // takes network and disk from the process
	dead atomic.Bool // killed: nothing of it reaches a client any more
	mu   sync.Mutex
	subs map[string][]*inboxOf // transient subscriptions by filter
	turn int                   // of members of Shared Subscriptions
}

// inboxOf collects messages.
type inboxOf struct {
	barred atomic.Bool // the client may not receive any
	mu     sync.Mutex
	got    []*shoalpb.Message
	wake   task.Broadcast
}

func newInbox() *inboxOf { return &inboxOf{wake: *task.NewBroadcast()} }

func (i *inboxOf) add(m *shoalpb.Message) {
	i.mu.Lock()
	i.got = append(i.got, m)
	i.mu.Unlock()
	i.wake.Wake()
}

func (i *inboxOf) payloads() []string { return i.payloadsOf("#") }

// payloadsOf are those of the messages whose topics match a filter.
func (i *inboxOf) payloadsOf(filter string) []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	var out []string
	for _, m := range i.got {
		if topic.MatchOne(filter, m.Topic) {
			out = append(out, string(m.Payload))
		}
	}
	return out
}

func message(name string, qos uint32, payload string) *shoalpb.Message {
	return &shoalpb.Message{Topic: name, Qos: qos, Payload: []byte(payload)}
}

// Deliver implements Local.
func (n *testNode) Deliver(m *shoalpb.Message, picks []*shoalpb.Pick) (refused []*shoalpb.Pick) {
	m = proto.Clone(m).(*shoalpb.Message)
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range picks {
		list := slices.DeleteFunc(slices.Clone(n.subs[p.Share]), func(in *inboxOf) bool { return in.barred.Load() })
		switch {
		case len(list) > 0:
			n.turn++
			list[n.turn%len(list)].add(m)
		case len(n.subs[p.Share]) > 0:
			refused = append(refused, p)
		case m.Qos > 0:
			n.Redispatch(p.Share, m)
		}
	}
	if len(picks) > 0 && picks[0].Only {
		return refused
	}
	for filter, list := range n.subs {
		if topic.MatchOne(filter, m.Topic) {
			for _, in := range list {
				in.add(m)
			}
		}
	}
	return refused
}

// listen adds a transient subscription.
func (n *testNode) listen(filter string, in *inboxOf) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.subs[filter] = append(n.subs[filter], in)
}

// leave takes a transient subscription away; what it got is not acknowledged if
// the client says so.
func (c *client) leave(filter string) {
	c.n.mu.Lock()
	c.n.subs[filter] = slices.DeleteFunc(c.n.subs[filter], func(in *inboxOf) bool { return in == c.in })
	c.n.mu.Unlock()
	c.n.RemoveRoutes([]topic.Route{{Filter: filter, QoS: 1}})
}

// newCluster starts size nodes with parts shards and waits until all serve. The test runs in virtual time.
func newCluster(t *testing.T, size, parts int, changes ...func(*Config)) *testCluster {
	return (&testCluster{t: t, size: size, parts: parts, net: newNetwork(), changes: changes}).begin()
}

// newMeasured is newCluster on the real clock, with real sockets. A measurement takes all processors, so
// failure detection is slow.
func newMeasured(t testing.TB, size, parts int, changes ...func(*Config)) *testCluster {
	changes = append(changes, func(c *Config) { c.Detection = lease.Slow })
	return (&testCluster{t: t, size: size, parts: parts, changes: changes}).begin()
}

func (c *testCluster) begin() *testCluster {
	c.dir, c.nodes, c.disks = c.t.TempDir(), map[string]*testNode{}, map[string]*worldtest.Disk{}
	c.log = slog.New(slog.DiscardHandler)
	if os.Getenv("SHOAL_TEST_LOG") != "" {
		c.log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	churns := os.Getenv("SHOAL_TEST_CHURN") != "" // every test out of memory, see docs/contributing.md#testing
	if churns {
		c.changes = append([]func(*Config){func(c *Config) { c.QueueMemory = 1 }}, c.changes...)
	}
	var off func()
	c.powered, off = context.WithCancel(context.Background())
	c.t.Cleanup(off)
	c.t.Cleanup(c.close)
	for i := range c.size {
		c.grow(fmt.Sprint("n", i+1))
	}
	c.ready()
	if churns {
		c.t.Cleanup(c.churn(churnPace))
	}
	return c
}

// disk is the disk of a node, which outlives its processes.
func (c *testCluster) disk(name string) *worldtest.Disk {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.disks[name] == nil {
		c.disks[name] = worldtest.NewDisk(filepath.Join(c.dir, name))
	}
	return c.disks[name]
}

// path is the data directory of a node.
func (c *testCluster) path(name string) string { return c.disk(name).Dir() }

// start opens a node, for the first time or on what it has left on its disk.
func (c *testCluster) start(name string) *testNode {
	c.t.Helper()
	n, err := c.open(name)
	if err != nil {
		c.t.Fatal(err)
	}
	return n
}

// configure returns the configuration of a node's next process, and what takes network and disk from it.
func (c *testCluster) configure(name string) (config Config, halt func()) {
	config = Config{
		NodeID: name, DataDir: c.path(name), GossipAddr: "127.0.0.1:0", RPCAddr: "127.0.0.1:0", BootstrapExpect: c.size,
		Shards: c.parts, Log: c.log, Build: "test", Detection: lease.Normal, MinFreeBytes: worldtest.MinFreeBytes,
	}
	for _, n := range c.up() {
		config.Join = append(config.Join, n.GossipAddr())
	}
	if c.net != nil {
		alive, die := context.WithCancel(c.powered)
		disk, unplug := c.disk(name).Mount(alive), c.net.plug(&config)
		config.Disk = &DiskHooks{BeforeSync: disk.BeforeSync, Free: disk.Free}
		halt = func() { unplug(); die() }
	}
	if c.time != nil {
		config.Clocks = c.time.hooks(name)
	}
	for _, change := range c.changes {
		change(&config)
	}
	return config, halt
}

// open is start for a node that may not open.
func (c *testCluster) open(name string) (*testNode, error) {
	config, halt := c.configure(name)
	node, err := Open(config)
	if err != nil {
		return nil, err
	}
	n := &testNode{Node: node, halt: halt, subs: make(map[string][]*inboxOf)}
	node.Attach(n)
	c.mu.Lock()
	c.nodes[name] = n
	c.mu.Unlock()
	return n, nil
}

// kill ends the processes of nodes at the same moment. The others see only that their sockets close.
func (c *testCluster) kill(names ...string) {
	c.t.Helper()
	var killed []*testNode
	for _, name := range names {
		n := c.forget(name)
		n.dead.Store(true)
		n.halt()
		killed = append(killed, n)
	}
	for _, n := range killed {
		c.must(n.shut())
	}
}

// forget takes a node off the list of those that run.
func (c *testCluster) forget(name string) *testNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer delete(c.nodes, name)
	return c.nodes[name]
}

// node is a running node, nil if it does not run. Called by any goroutine.
func (c *testCluster) node(name string) *testNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[name]
}

// up are the running nodes, by name. Called by any goroutine.
func (c *testCluster) up() (list []*testNode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range c.names {
		if n := c.nodes[name]; n != nil {
			list = append(list, n)
		}
	}
	return list
}

func (c *testCluster) close() {
	defer c.shut() // also if a check ends the test
	if c.net != nil {
		c.net.heal()
	}
	if !c.t.Failed() && len(c.up()) > c.size/2 {
		c.settled()
	}
}

func (c *testCluster) shut() {
	var wg sync.WaitGroup
	for _, n := range c.up() {
		wg.Go(func() {
			if err := n.shut(); err != nil {
				c.t.Errorf("close: %v", err)
			}
		})
	}
	wg.Wait()
}

func (c *testCluster) ready() {
	c.t.Helper()
	for _, n := range c.up() {
		eventually(c.t, n.config.NodeID+" is ready", n.Ready)
	}
}

// settled waits until the cluster is quiet: all outboxes are empty and all
// replicas of each group have applied the same entries. Then they must be
// equal.
func (c *testCluster) settled() {
	c.t.Helper()
	for id := range uint32(c.parts + 1) {
		eventually(c.t, shoalpb.GroupName(id)+" is quiet", func() error { return c.same(id) })
	}
}

// same compares the replicas of a group, if they have the same index.
func (c *testCluster) same(id uint32) error {
	var index uint64
	var digest [32]byte
	left := 0
	i := -1
	for _, n := range c.up() {
		g := n.replicas.Get(id)
		if should := n.has(id); should != (g != nil) {
			return fmt.Errorf("%s has a replica: %v, should have one: %v", n.config.NodeID, g != nil, should)
		}
		if g == nil {
			continue
		}
		i++
		var at uint64
		var sum [32]byte
		g.Read(func(m raftgroup.Machine) {
			at, sum = m.Applied(), m.Digest()
			if s, ok := m.(*leader.Machine); ok {
				st := s.Stats()
				left = st.OutboxEntries
				if err := st.Account(); err != nil {
					c.t.Errorf("%s: %v", shoalpb.GroupName(id), err)
				}
			}
		})
		switch {
		case left > 0:
			return fmt.Errorf("%d entries in the outbox", left)
		case i == 0:
			index, digest = at, sum
		case at != index:
			return fmt.Errorf("applied %d and %d", at, index)
		case sum != digest:
			c.t.Fatalf("replicas of %s differ at index %d", shoalpb.GroupName(id), at)
		}
	}
	return nil
}

// has tells whether a node should have a replica of a group.
func (n *testNode) has(id uint32) (has bool) {
	n.view.Read(func(d *routing.Machine) {
		has = id == 0 || slices.Contains(d.Placed(id).Homes(), string(n.self))
	})
	return has
}

// leader is the node that leads a group and serves.
func (c *testCluster) leader(id uint32) (name string) {
	c.t.Helper()
	eventually(c.t, shoalpb.GroupName(id)+" has a leader", func() error {
		for _, n := range c.up() {
			if g := n.replicas.Get(id); g != nil && g.Leads() {
				name = n.config.NodeID
				return nil
			}
		}
		return peers.ErrNoLeader
	})
	return name
}

// lead makes a node the leader of a group, and returns when all know it.
func (c *testCluster) lead(id uint32, name string) {
	c.t.Helper()
	to := c.node(name).self
	eventually(c.t, name+" leads "+shoalpb.GroupName(id), func() error {
		if now := c.leader(id); now != name {
			return errors.Join(fmt.Errorf("%s leads", now), c.node(now).replicas.Get(id).Transfer(to))
		}
		for _, n := range c.up() {
			if g := n.replicas.Get(id); g == nil {
				continue
			} else if now := g.Leader(); now != name {
				return fmt.Errorf("%s takes %q for the leader", n.config.NodeID, now)
			}
		}
		return nil
	})
}

// clientIn returns a Client Identifier whose session is in a shard.
func (c *testCluster) clientIn(shard uint32, prefix string) string {
	for i := 0; ; i++ {
		id := fmt.Sprintf("%s-%d", prefix, i)
		if c.up()[0].view.ShardOf(id) == shard {
			return id
		}
	}
}

// eventually polls f until it returns nil. The pauses grow, because each poll costs processor time.
func eventually(t testing.TB, what string, f func() error) {
	t.Helper()
	began := time.Now()
	for {
		err := f()
		if err == nil {
			return
		}
		if time.Since(began) > patience {
			t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(min(time.Millisecond+time.Since(began)/4, 50*time.Millisecond))
	}
}

// client is an open connection that acknowledges what it gets.
type client struct {
	t      testing.TB
	n      *testNode
	link   session.Link
	opened session.Opened
	in     *inboxOf

	mu         sync.Mutex
	seen       uint64
	count      *atomic.Int64 // if set, deliveries are counted, not kept
	take       func(session.Delivery)
	superseded chan struct{}
	lost       chan struct{}
	lapse      atomic.Int64 // for how long the node had no lease when lost
}

func (c *testNode) open(t testing.TB, id string, clean bool, expiry uint32) *client {
	return c.openWith(t, session.OpenRequest{Client: id, CleanStart: clean, ExpirySeconds: expiry}, nil)
}

// openWith opens a connection that asks for r; with take it does not acknowledge
// what it gets, but hands it over.
func (c *testNode) openWith(t testing.TB, r session.OpenRequest, take func(session.Delivery)) *client {
	t.Helper()
	r.Window = 32
	x := &client{t: t, n: c, in: newInbox(), take: take, superseded: make(chan struct{}, 16), lost: make(chan struct{}, 16)}
	done := make(chan error, 1)
	c.Open(r, x, func(l session.Link, o session.Opened, err error) {
		x.mu.Lock()
		x.link, x.opened = l, o
		x.mu.Unlock()
		done <- err
	})
	if err := wait(t, "open "+r.Client, done); err != nil {
		t.Fatalf("open %s: %v", r.Client, err)
	}
	if x.opened.Durable {
		x.link.Fetch()
	}
	return x
}

// hangUp closes the connection of x, and waits until the session's shard knows. A message that is
// published earlier may still be sent to x: then it never expires, and is not dropped for a newer
// one.
func (c *testCluster) hangUp(x *client) {
	c.t.Helper()
	id := x.link.(*link.Link).Client()
	x.link.Close(session.CloseRequest{})
	eventually(c.t, id+" is away", func() (err error) {
		c.shard(c.up()[0].view.ShardOf(id), func(m *shard.Machine) {
			if conn := m.Conn(id); conn != 0 {
				err = fmt.Errorf("connection %d has the session", conn)
			}
		})
		return err
	})
}

func wait[T any](t testing.TB, what string, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(patience):
		t.Fatalf("%s: no answer", what)
		panic("unreachable")
	}
}

// Deliver implements session.Sink.
func (c *client) Deliver(entries []session.Delivery) {
	c.mu.Lock()
	l := c.link
	var fresh []session.Delivery
	for _, e := range entries {
		if e.Report {
			defer l.Sent(e.Seq)
		}
		if e.Seq == 0 || e.Seq > c.seen {
			c.seen = max(c.seen, e.Seq)
			fresh = append(fresh, e)
		}
	}
	c.mu.Unlock()
	for _, e := range fresh {
		switch {
		case c.take != nil:
			c.take(e)
			continue
		case c.in.barred.Load() && !e.Released && e.Share != "":
			l.PassOn(&e, nil)
			continue
		case e.Released:
			l.Ack(e.Seq)
			continue
		case e.QoS == 1, e.QoS == 0 && e.Seq > 0: // one of QoS 0 waited behind a replay
			l.Ack(e.Seq)
		case e.QoS == 2:
			l.Release(e.Seq, func(err error) {
				if err == nil {
					l.Ack(e.Seq)
				}
			})
		}
		if c.count != nil {
			c.count.Add(1)
			continue
		}
		c.in.add(e.Message)
	}
}

// Superseded implements session.Sink.
func (c *client) Superseded() {
	select {
	case c.superseded <- struct{}{}:
	default:
	}
	go c.link.Close(session.CloseRequest{})
}

func (c *client) WasPrompted() bool { return false }

// Lost implements session.Sink.
func (c *client) Lost(error) {
	c.lapse.Store(int64(task.BootTime() - c.n.view.Lease.Expiry()))
	select {
	case c.lost <- struct{}{}:
	default:
	}
	go c.link.Close(session.CloseRequest{})
}

// Describe implements session.Sink.
func (c *client) Describe(string) session.Client { return session.Client{} }

// subscribe returns when SUBACK has come.
func (c *client) subscribe(filter string, qos uint32) {
	c.t.Helper()
	done := make(chan error, 1)
	if c.opened.Durable {
		c.link.Subscribe([]*shoalpb.Subscription{{Filter: filter, Qos: qos}}, func(_ []bool, err error) { done <- err })
	} else {
		c.n.listen(filter, c.in)
		c.n.AddRoutes([]topic.Route{{Filter: filter, QoS: uint8(qos)}}, func(err error) { done <- err })
	}
	if err := wait(c.t, "subscribe "+filter, done); err != nil {
		c.t.Fatalf("subscribe %s: %v", filter, err)
	}
}

func (c *client) publishing(name string, qos uint32, payload string) <-chan error {
	done := make(chan error, 1)
	c.link.Publish(&shoalpb.Message{Topic: name, Qos: qos, Payload: []byte(payload)}, func(err error) { done <- err })
	return done
}

func (c *client) publish(name string, qos uint32, payload string) {
	c.t.Helper()
	if err := wait(c.t, "publish", c.publishing(name, qos, payload)); err != nil {
		c.t.Fatalf("publish %s to %s: %v", payload, name, err)
	}
}

// expect waits until exactly these payloads have come, in this order.
func (c *client) expect(payloads ...string) {
	c.t.Helper()
	eventually(c.t, "deliveries", func() error {
		got := c.in.payloads()
		if fmt.Sprint(got) != fmt.Sprint(payloads) {
			return fmt.Errorf("got %.200q, want %.200q; at %s, persistent: %t, closed by its node: %t",
				got, payloads, c.n.config.NodeID, c.opened.Durable, c.lapse.Load() != 0)
		}
		return nil
	})
}

// skipIfShort leaves a slow test out of make test.
func skipIfShort(t *testing.T) {
	t.Helper()
	skiptest.Slow(t)
}
