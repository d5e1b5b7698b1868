package link

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Links serves the MQTT side of this node: it opens sessions, sends publishes to shards and
// other nodes, and registers routes for transient subscribers. Connections and streams, which
// other nodes know by number, belong to the present process. Safe for concurrent use.
type Links struct {
	*outbound.Node
	proc     atomic.Pointer[Process]
	searches searches
}

// New returns the links of a node. It also creates the leads of the node's shards, which reach
// processes through the links; lead configures them.
func New(c outbound.Config, replicas *raftgroup.Replicas, lead leader.Config) *Links {
	n := &Links{Node: &outbound.Node{Config: c, View: lead.Peers.View(), Peers: lead.Peers, Replicas: replicas, Dropped: lead.Dropped, Events: lead.Events}}
	n.searches.n = n.Node
	n.ToMember, n.Takes = n.Refused, n.acceptForward
	n.RetainedReader = leader.NewRegisters(c.Tasks, n.Peers, n.AcceptSettle)
	n.RetainedReader.WarnTo(c.Log)
	lead.Registers, lead.Processes = n.RetainedReader, n
	lead.Slow = func(s *shoalpb.Slowdown) {
		n.slowFor(n.Peers.Node(), s)
		n.Slow(s)
	}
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

// EndSession ends the session of a client: it opens a connection with Clean Start and closes
// it. It retries while the client's shard is busy or the client connects at the same time.
func (n *Links) EndSession(ctx context.Context, client string) (conn uint64, err error) {
	type outcome struct {
		l   session.Link
		err error
	}
	for {
		done := make(chan outcome, 1)
		request := session.OpenRequest{Client: client, CleanStart: true, Window: 1}
		n.Open(request, nobody{}, func(l session.Link, _ session.Opened, err error) { done <- outcome{l, err} })
		o := <-done // within openLongest
		if o.err == nil {
			l := o.l.(*Link)
			l.Close(session.CloseRequest{})
			l.p.Source(l.shard()).Hurry() // the operator looks whether the session is gone
			return l.conn, nil
		}
		task.Pause(ctx, 2*peers.RetryDelay)
		if ctx.Err() != nil {
			return 0, fmt.Errorf("take over the session: %w", o.err)
		}
	}
}

// ClearRetained deletes the retained messages of topics. Like a client, it publishes an empty
// retained message, which subscribers receive too. It returns when the topics' shards and the
// nodes of all subscribers have the message.
func (n *Links) ClearRetained(parent context.Context, topics []string) error {
	l, ctx, cancel, err := n.visit(parent)
	if err != nil {
		return err
	}
	defer cancel()
	done := make(chan error, len(topics))
	for _, topic := range topics {
		l.publishAnyway(&shoalpb.Message{Topic: topic, Qos: 1, Retain: true}, func(err error) { done <- err })
	}
	for range topics {
		if err := answer(ctx, done); err != nil { // one error is enough to report
			return fmt.Errorf("delete retained messages: %w", err)
		}
	}
	return nil
}

// Publish publishes a message as a client without a session would. With QoS 1 or 2 it returns
// when all targets have the message: see session.Link.Publish.
func (n *Links) Publish(parent context.Context, m *shoalpb.Message) error {
	l, ctx, cancel, err := n.visit(parent)
	if err != nil {
		return err
	}
	defer cancel()
	done := make(chan error, 1)
	switch {
	case m.Qos > 0:
		l.publishAnyway(m, func(err error) { done <- err })
	case !n.View.Lease.Held.Load(): // PublishQoS0 would drop the message
		return session.ErrUnavailable
	case m.Retain: // first the register, see session.Link.Retain
		l.Retain(shoalpb.Clone(m), func() { done <- nil })
		n.PublishQoS0(m)
	default:
		n.PublishQoS0(m)
		return nil
	}
	return answer(ctx, done)
}

// visit returns a link for messages that come from no client, and the context for the request.
// It waits until this node has a process.
func (n *Links) visit(parent context.Context) (*Link, context.Context, context.CancelFunc, error) {
	ctx, cancel, err := Asked(parent, n.View)
	if err != nil {
		return nil, nil, nil, err
	}
	p := n.proc.Load()
	for ; p == nil; p = n.proc.Load() {
		if task.Pause(ctx, peers.RetryDelay); ctx.Err() != nil {
			cancel()
			return nil, nil, nil, fmt.Errorf("this node is not part of its cluster yet: %w", ctx.Err())
		}
	}
	l := newLink(p, identity{sink: nobody{}})
	p.pauser.visitors.enter(l)
	return l, ctx, func() { p.pauser.visitors.leave(l); cancel() }, nil
}

// answer waits for the answer to a message.
func answer(ctx context.Context, done <-chan error) error {
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("not confirmed in time, and may still take effect: %w", ctx.Err())
	}
}

// nobody is the sink of a connection that has no client.
type nobody struct{}

func (nobody) Deliver([]session.Delivery) {}

func (nobody) Superseded() {}

func (nobody) Lost(error) {}

func (nobody) Describe(string) session.Client { return session.Client{} }
