//test:package slow

package leader

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// rig is node a, which leads the first shard of a cluster. Node b has clients, too, but its
// process answers nothing, unless the test does.
type rig struct {
	*clustertest.Node
	elsewhere *elsewhere
	ahead     atomic.Int64 // by how much the clocks are ahead: see later
	t         *testing.T
	leads     *Leads
	registers *Registers
	g         Replica
	settles   atomic.Int64      // how often this process was asked whether retained messages are on their way
	sent      map[string]uint64 // commands sent to the shard, by node
	shards    uint32            // of the cluster; 0 means one
}

// elsewhere are the processes of a rig's subscribers and connections.
type elsewhere struct {
	// sent and replies are the stream to a process of subscribers. Without them, no process can
	// be reached.
	sent    chan *shoalpb.ForwardRequest
	replies chan *shoalpb.ForwardReply
	cut     atomic.Bool // no process can be reached for the moment

	mu      sync.Mutex
	ended   []string // connections that were asked to end
	refused []string // Shared Subscriptions whose QoS 0 messages look for another member
}

func (e *elsewhere) DialForward(ctx context.Context, to routing.Process) (ForwardPipe, error) {
	if e.sent == nil || e.cut.Load() {
		return nil, peers.ErrNoLeader
	}
	return &forwards{ctx, e}, nil
}

func (e *elsewhere) EndConnections(_ context.Context, of routing.Process, list []*shoalpb.Connection) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range list {
		e.ended = append(e.ended, fmt.Sprint(of.Node, of.Boot, " ", c.Client, " ", c.Conn))
	}
	return nil
}

func (e *elsewhere) Refused(p *shoalpb.Pick, _ *shoalpb.Message) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.refused = append(e.refused, fmt.Sprint(p.Share, " ", p.Passed, " ", len(p.Without)))
}

// forwards is one stream to a process.
type forwards struct {
	ctx context.Context
	*elsewhere
}

func (f *forwards) Send(r *shoalpb.ForwardRequest) error {
	select {
	case f.sent <- r:
		return nil
	case <-f.ctx.Done():
		return io.EOF
	}
}

func (f *forwards) Recv() (*shoalpb.ForwardReply, error) {
	select {
	case r := <-f.replies:
		return r, nil
	case <-f.ctx.Done():
		return nil, io.EOF
	}
}

func (*forwards) Close() {}

// newRig returns a rig whose leads have a configuration that the test may change.
func newRig(t *testing.T, change ...func(*rig, *Config)) *rig {
	x := &rig{Node: clustertest.New(t, "a"), t: t, sent: map[string]uint64{}, elsewhere: &elsewhere{}}
	reading := task.NewSet(t.Context())
	t.Cleanup(reading.Wait)
	x.registers = NewRegisters(reading, x.Peers, func(ctx context.Context, r *shoalpb.SettleRequest) *shoalpb.SettleReply {
		if r.Group == 0 { // nothing is under way from this process
			x.settles.Add(1)
			return &shoalpb.SettleReply{}
		}
		return x.leads.AcceptSettle(ctx, r)
	})
	hooks := &task.ClockHooks{Boot: x.boot, Wall: func() time.Time { return time.Now().Add(x.later(0)) }, Look: 5 * time.Millisecond}
	c := Config{
		Peers: x.Peers, Registers: x.registers, Processes: x.elsewhere, Clocks: peers.NewClocks(x.Peers, hooks),
		Limits:  func(uint32, uint32) shard.Limits { return shard.FirstLimits },
		Dropped: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "dropped"}, []string{"reason"}),
		Step:    func(context.Context, string) {}, Fatal: func(err error) { t.Error(err) },
	}
	for _, f := range change {
		f(x, &c)
	}
	x.leads = NewLeads(c)
	x.OpenDirectory(nil, x.leads.Fenced)
	x.Create(max(x.shards, 1), "a", "b")
	x.Answer("b", settledPeer{})
	x.HoldLease()
	clock := raftgroup.NewClock(x.boot)
	x.g = Replica{Replica: x.Open(raftgroup.Config{
		ID: 1, Clock: clock, Fresh: x.leads.Machine(shard.Config{Group: 1, Life: 1}, clock), Lead: x.leads.Run,
	})}
	return x
}

// settledPeer is a node that has no retained messages under way.
type settledPeer struct{ peerpb.UnimplementedPeerServer }

func (settledPeer) Settle(context.Context, *shoalpb.SettleRequest) (*shoalpb.SettleReply, error) {
	return &shoalpb.SettleReply{}, nil
}

// later sets the clocks ahead by d, and returns by how much they are now.
func (x *rig) later(d time.Duration) time.Duration { return time.Duration(x.ahead.Add(int64(d))) }

func (x *rig) boot() time.Duration { return task.BootTime() + x.later(0) }

// propose has a node send commands to the shard, and returns the answers that are more than
// "done".
func (x *rig) propose(node string, commands ...*shoalpb.Command) []*shoalpb.Answer {
	x.t.Helper()
	b := &shoalpb.Batch{Node: node, Boot: 1, Target: 1, TargetLife: 1, First: x.sent[node] + 1, Commands: commands}
	x.sent[node] += uint64(len(commands))
	type outcome struct {
		*shoalpb.BatchAnswer
		err error
	}
	done := make(chan outcome, 1)
	x.g.Propose(x.t.Context(), &shoalpb.Proposal{Batch: b}, func(r raftgroup.Result, err error) { done <- outcome{r.Batch, err} })
	o := <-done
	if o.err != nil || o.Refusal != shoalpb.Refusal_REFUSAL_NONE {
		x.t.Fatalf("%s sends %v: %v, %v", node, commands[0], o.BatchAnswer, o.err)
	}
	return o.Answers
}

// send does what propose does, for commands that have to succeed. It returns the last answer.
func (x *rig) send(node string, commands ...*shoalpb.Command) *shoalpb.Answer {
	x.t.Helper()
	answer := &shoalpb.Answer{}
	for _, a := range x.propose(node, commands...) {
		answer = a
	}
	if answer.Code != shoalpb.Code_CODE_DONE {
		x.t.Fatalf("%s sends %v: %v", node, commands[0], answer)
	}
	return answer
}

// open connects a client to a node and returns the number of the connection.
func (x *rig) open(node string, o *shoalpb.Open) (conn uint64) {
	x.t.Helper()
	if o.Window == 0 {
		o.Window = 1000
	}
	return x.send(node, &shoalpb.Command{Open: o}).Open.Conn
}

// subscribe returns when the directory knows the subscription.
func (x *rig) subscribe(node, client string, conn uint64, filter string) {
	x.t.Helper()
	x.send(node, &shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: client, Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: filter, Qos: 1}},
	}})
	clustertest.Eventually(x.t, filter+" has a route", func() bool { return len(x.View.Routes.Match(filter).Shards) > 0 })
}

// join makes a client a member of the Shared Subscription "$share/g/t", and returns when the
// directory counts so many members that are connected.
func (x *rig) join(client string, conn uint64, connected uint32) {
	x.t.Helper()
	x.send("a", &shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: client, Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: share, Qos: 1}},
	}})
	clustertest.Eventually(x.t, client+" is a member", func() bool {
		all := x.View.Members(share).Candidates
		return len(all) == 1 && all[0].Attached == connected
	})
}

const share = "$share/g/t"

// queued is how many messages a client's session has, and -1 if there is no session.
func (x *rig) queued(client string) int {
	x.t.Helper()
	r := x.leads.AcceptSessions(x.t.Context(), &shoalpb.SessionsRequest{Group: 1, Prefix: client, Exact: true})
	if r.NotLeader {
		x.t.Fatal("the node does not lead the shard")
	}
	if len(r.Sessions) == 0 {
		return -1
	}
	return int(r.Sessions[0].Queued)
}

// showRoutes makes all nodes know all routes from now on.
func (x *rig) showRoutes() {
	working := task.NewSet(x.t.Context())
	x.t.Cleanup(working.Wait)
	working.Run(x.View.Visible.Run)
	working.Run(func(ctx context.Context) {
		task.Every(ctx, time.Millisecond, func() {
			x.View.Lease.Told(99, x.View.Index())
			x.View.Visible.Wake.Set()
		})
	})
}

// spill writes all messages to the state file and removes them from memory.
func (x *rig) spill() {
	x.t.Helper()
	if err := x.g.Checkpoints.Write(); err != nil {
		x.t.Fatal(err)
	}
	x.g.Hold(func(m *Machine) {
		for m.Listed() > 0 {
			m.Evict(1 << 30)
		}
		if bytes, _ := m.Memory(); bytes > 0 {
			x.t.Errorf("%d bytes of messages are still in memory", bytes)
		}
	})
}
