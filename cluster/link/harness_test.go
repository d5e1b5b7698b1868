//test:package slow

package link

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// rig is a process of node a, whose streams are not started: the test plays the shards, the
// other processes and the clients.
type rig struct {
	*Process
	links  *Links
	t      *testing.T
	group  uint32   // the group that the test plays
	first  uint64   // number of the first command in its last batch
	asked  []string // connections that other processes were asked to end
	asking sync.Mutex
	// silent is a node whose process does not answer when it is asked to end connections.
	silent string
	node   *clustertest.Node // see newWired
}

// newRig returns boot 7. The node has a lease and no copy of the directory. So nobody subscribes
// to anything, and group 0 has all sessions and retained messages.
func newRig(t *testing.T) *rig {
	replicas := &raftgroup.Replicas{}
	view := routing.New("a", replicas, routing.Config{CacheBytes: 1 << 20})
	view.Lease.Begin(7)
	view.Lease.Grant(7, task.BootTime()+time.Hour)
	return begin(t, replicas, peers.New("a", nil, replicas, view, func() []gossip.Member { return nil }, func() string { return "" }), 7, 1)
}

// begin returns a process of the node that p belongs to.
func begin(t *testing.T, replicas *raftgroup.Replicas, p *peers.Peers, boot uint64, shards int) *rig {
	x := &rig{t: t}
	tasks := task.NewSet(t.Context())
	n := New(outbound.Config{
		Tasks: tasks, Log: slog.New(slog.DiscardHandler), Space: &space{}, Ready: func() error { return nil },
		OpensRefused:  prometheus.NewCounter(prometheus.CounterOpts{Name: "refused"}),
		TakeoverAsked: prometheus.NewCounter(prometheus.CounterOpts{Name: "asked"}),
	}, replicas, leader.Config{
		Peers: p, Dropped: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "dropped"}, []string{"reason"}),
	})
	x.links, x.Process = n, n.Begin(boot, shards)
	x.takeovers = newTakeoverRequests(x.takeovers.self, x.Tasks, n.Config.Log, x.endConnection, func(ctx context.Context, of routing.Process, list []*shoalpb.Connection) error {
		if of.Node == x.silent {
			<-ctx.Done()
			return ctx.Err()
		}
		x.asking.Lock() // several processes may be asked at once
		defer x.asking.Unlock()
		for _, c := range list {
			x.asked = append(x.asked, fmt.Sprint(of.Node, " ", c.Client, c.Conn))
		}
		return nil
	})
	return x
}

// dropped is how many messages were dropped for a reason.
func (x *rig) dropped(reason string) int {
	x.t.Helper()
	return clustertest.Counted(x.t, x.N.Dropped, reason)
}

// newWired returns boot 1 of node a, which has a lease and a copy of the directory: two shards,
// and the nodes b and c. The test begins as shard 1.
func newWired(t *testing.T) *rig {
	node := clustertest.New(t, "a")
	node.OpenDirectory(nil, nil)
	node.Create(2, "a", "b", "c")
	node.HoldLease()
	x := begin(t, &node.Replicas, node.Peers, 1, 2)
	x.node, x.group = node, 1
	t.Cleanup(func() {
		x.Tasks.Wait()
		x.links.Config.Tasks.Wait()
	})
	return x
}

// route makes a route from a Topic Filter to a target, which has no other.
func (x *rig) route(to *shoalpb.Target, filter string, qos uint32) {
	x.t.Helper()
	b := &shoalpb.Batch{Node: to.Node, Boot: to.Boot, Group: to.Group, TargetLife: 1, First: 1}
	if to.Node == "" {
		b.SourceLife = 1
	}
	b.Commands = []*shoalpb.Command{{Route: &shoalpb.RouteChange{Filter: filter, Present: true, Qos: qos}}}
	x.node.Commit(&shoalpb.Proposal{Batch: b})
}

// space says whether the disks are full.
type space struct{ full bool }

func (s *space) IsFull(uint32) bool { return s.full }
func (s *space) AnyFull() bool      { return s.full }

// commands returns the commands that the group gets now. It has to answer them before it gets
// more.
func (x *rig) commands() []*shoalpb.Command {
	x.t.Helper()
	r, some := x.Source(x.group).Next()
	if !some {
		return nil
	}
	b := &shoalpb.Batch{}
	if err := b.UnmarshalVT(r.Batch); err != nil {
		x.t.Fatal(err)
	}
	x.first = b.First
	return b.Commands
}

// answer answers the last batch. answers are for its first commands; nil means done.
func (x *rig) answer(answers ...*shoalpb.Answer) {
	x.t.Helper()
	a := &shoalpb.BatchAnswer{}
	for i, one := range answers {
		if one != nil {
			one.N = x.first + uint64(i)
			a.Answers = append(a.Answers, one)
		}
	}
	if err := x.Source(x.group).Take(&shoalpb.AppendReply{Answer: a}); err != nil {
		x.t.Fatal(err)
	}
}

// expect checks which commands the shard gets now.
func (x *rig) expect(step, want string) {
	x.t.Helper()
	var got []string
	for _, c := range x.commands() {
		got = append(got, describe(c))
	}
	if all := strings.Join(got, ", "); all != want {
		x.t.Fatalf("%s: the shard gets %q, want %q", step, all, want)
	}
}

// describe names a command, and what tests distinguish.
func describe(c *shoalpb.Command) string {
	flags := func(name string, conn uint64, list ...any) string {
		text := fmt.Sprint(name, conn)
		for i := 0; i < len(list); i += 2 {
			if list[i+1].(bool) {
				text += " " + list[i].(string)
			}
		}
		return text
	}
	switch {
	case c.Open != nil:
		if c.Open.Force {
			return "open by force"
		}
		return "open"
	case c.Confirm != nil:
		return flags("confirm ", c.Confirm.Conn)
	case c.Close != nil:
		return flags("close ", c.Close.Conn, "drained", c.Close.Drained, "refused", c.Close.Refused)
	case c.Drained != nil:
		return flags("drained ", c.Drained.Conn)
	case c.Retain != nil:
		return "retain " + c.Retain.Message.Topic + string(c.Retain.Message.Payload)
	case c.Received != nil:
		return flags("received ", uint64(c.Received.Id), "dup", c.Received.Dup)
	case c.Released != nil:
		return flags("released ", uint64(c.Released.Id))
	case c.Append != nil:
		return "append " + c.Append.Message.Topic + string(c.Append.Message.Payload)
	case c.Route != nil:
		return fmt.Sprint("route ", c.Route.Filter, " ", c.Route.Present)
	case c.Unsubscribe != nil:
		return fmt.Sprint("unsubscribe ", c.Unsubscribe.Filters)
	case c.Release != nil:
		return fmt.Sprint("release ", c.Release.Seq)
	case c.Ack != nil:
		return fmt.Sprint("ack ", c.Ack.Seqs, c.Ack.Expired, c.Ack.Passed)
	}
	return c.String()
}

// client is a connection that writes down what it gets.
type client struct {
	mu     sync.Mutex // guards log: timers write it, too
	log    []string
	gone   atomic.Bool    // it does not wait for its CONNACK any more
	about  session.Client // what it tells operators
	link   session.Link
	opened session.Opened
}

func (c *client) note(what ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.log = append(c.log, fmt.Sprint(what...))
}

func (c *client) Deliver([]session.Delivery) { c.note("deliver") }
func (c *client) Superseded()                { c.note("superseded") }

func (c *client) WasPrompted() bool { return false }

func (c *client) Lost(err error) { c.note("lost: ", err) }

func (c *client) Describe(string) session.Client { return c.about }

// take returns what the client has got since the last call.
func (c *client) take() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := strings.Join(c.log, ", ")
	c.log = nil
	return all
}

// slot returns one of the slots of the group that the test plays.
func (x *rig) slot() (slot uint16) {
	for x.ShardOf(slot) != x.group {
		slot++
	}
	return slot
}

// connect sends the CONNECT of a client, as Links.Open does.
func (x *rig) connect(name string) (*client, *opening) {
	x.t.Helper()
	c, o := x.begun(name)
	o.sendOpen(stepOpen, false)
	return c, o
}

// begun is a client whose CONNECT has arrived. Its Open is not on its way yet.
func (x *rig) begun(name string) (*client, *opening) {
	x.t.Helper()
	c := &client{}
	l := &Link{proc: x.Process, client: name, slot: x.slot(), sink: c}
	if !x.groups.Of(x.group).admission.enter(time.Now()) {
		x.t.Fatal("not admitted")
	}
	done := func(l session.Link, o session.Opened, err error) {
		c.link, c.opened = l, o
		if err != nil {
			c.note(err)
			return
		}
		c.note("connack")
	}
	o := &opening{proc: x.Process, link: l, admission: x.groups.Of(x.group).admission, clientWaits: func() bool { return !c.gone.Load() }, done: done, began: time.Now(), open: &shoalpb.Open{Client: name, Ask: true}}
	o.register()
	return c, o
}

// connected is a client with connection 1, which owns its session.
func (x *rig) connected(name string) (*client, *Link) {
	x.t.Helper()
	c, _ := x.connect(name)
	x.expect("CONNECT", "open")
	x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 1, Durable: true}})
	if got := c.take(); got != "connack" {
		x.t.Fatalf("CONNECT was answered with %s", got)
	}
	return c, c.link.(*Link)
}

// linked is a client whose connection 1 is open. It has no time-outs, for tests that do not
// control the time.
func (x *rig) linked(name string) (*client, *Link) {
	c := &client{}
	l := &Link{proc: x.Process, client: name, slot: x.slot(), conn: 1, sink: c}
	l.durable = new(durableState)
	if !x.clients.add(l) {
		x.t.Fatal("the process has ended")
	}
	return c, l
}

// waiting is how many commands wait for the shard.
func (x *rig) waiting() int {
	_, waiting := x.Streams.Wait(x.group)
	return waiting
}

// retained is a message for a register.
func retained(topic, payload string) *shoalpb.Message {
	return &shoalpb.Message{Topic: topic, Payload: []byte(payload), Qos: 1, Retain: true}
}

// member is node b in a rig with several nodes. It answers when the test has read what it got.
type member struct {
	peerpb.UnimplementedPeerServer
	x        *rig
	forwards chan *shoalpb.ForwardRequest
	// takeover and await answer these calls.
	takeover func(*shoalpb.TakeoverRequest) *shoalpb.TakeoverReply
	await    func(*shoalpb.AwaitRequest) *shoalpb.AwaitReply
}

func (x *rig) member() *member {
	m := &member{x: x, forwards: make(chan *shoalpb.ForwardRequest)}
	x.node.Answer("b", m)
	return m
}

func (m *member) Forward(stream grpc.BidiStreamingServer[shoalpb.ForwardRequest, shoalpb.ForwardReply]) error {
	for {
		r, err := stream.Recv()
		if err != nil {
			return err
		}
		select {
		case m.forwards <- r:
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
		if err := stream.Send(&shoalpb.ForwardReply{}); err != nil {
			return err
		}
	}
}

func (m *member) Takeover(_ context.Context, r *shoalpb.TakeoverRequest) (*shoalpb.TakeoverReply, error) {
	return m.takeover(r), nil
}

func (m *member) Await(_ context.Context, r *shoalpb.AwaitRequest) (*shoalpb.AwaitReply, error) {
	return m.await(r), nil
}

// forwarded returns the topics of the next messages for subscribers at b, those with QoS 0 in
// brackets.
func (m *member) forwarded() (all string) {
	m.x.t.Helper()
	select {
	case r := <-m.forwards:
		for _, x := range r.Messages {
			all += x.Topic
		}
		for _, x := range r.Volatiles {
			all += "(" + x.Topic + ")"
		}
	case <-clustertest.Context(m.x.t).Done():
		m.x.t.Fatal("nothing is forwarded")
	}
	return all
}
