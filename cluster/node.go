package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	peerpb "github.com/shoalmq/shoal/proto/peer"

	"github.com/shoalmq/shoal/cluster/outbound"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cluster/birth"
	"github.com/shoalmq/shoal/cluster/control"
	"github.com/shoalmq/shoal/cluster/early"
	"github.com/shoalmq/shoal/cluster/gossip"
	"github.com/shoalmq/shoal/cluster/internal/compat"
	"github.com/shoalmq/shoal/cluster/internal/timekeeper"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/quiet"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/raftnet"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/trust"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// Node is the replicated side of one node. It is safe for concurrent use.
//
// Its parts implement its methods: link.Links those for the MQTT side, report.Reporter and
// report.Inventory those for users and operators.
type Node struct {
	*common
	*report.Reporter
	*report.Inventory
	*report.Questions
	*report.Traces
	Backups *backup.Taker

	disks      *disks
	births     *births
	shards     *shards
	leadership *leadership
	announcer  *announcer
	suspicions *suspicions
	reach      reach
	clockSteps *timekeeper.Steps

	// awaitsRoutes: the disk was recovered, and checkRecoveredRoutes has not succeeded yet.
	awaitsRoutes atomic.Bool

	clients atomic.Bool // set by ServesClients
	once    sync.Once
	closed  error
}

// common is what the parts of a node share.
type common struct {
	*contact
	*link.Links
	metrics  *report.Metrics
	tasks    *task.Set
	control  *control.Controller
	clocks   *peers.Clocks
	replicas raftgroup.Replicas

	// budgets replace the same fields of config.
	budgets        atomic.Pointer[Budgets]
	budgetsChanged *task.Broadcast

	fatalC chan error
	failed atomic.Pointer[error] // the first fatal error
}

// Open opens the data directory and starts the node. The node can serve clients when Ready
// returns nil. Call Attach before the first client connects.
func Open(c Config) (*Node, error) {
	c.applyDeprecated()
	if err := c.check(); err != nil {
		return nil, fmt.Errorf("start node: %w", err)
	}
	if c.QueueMemory == 0 {
		c.QueueMemory = defaultQueueMemory
	}
	if c.RouteCacheBytes == 0 {
		c.RouteCacheBytes = defaultRouteCacheBytes
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Answer == nil {
		c.Answer = func(string, []byte) ([]byte, error) { return nil, ErrUnknownQuestion }
	}
	n := newNode(c)
	if err := n.open(); err != nil {
		n.shut()
		return nil, err
	}
	if c.Metrics != nil {
		n.metrics.Register(c.Metrics, n.Reporter)
	}
	n.tasks.Run(n.live)
	return n, nil
}

// newNode creates a node that has not opened anything yet.
func newNode(c Config) *Node {
	x := &common{
		contact: &contact{
			stage: &stage{phase: "starting", drainBegun: make(chan struct{})}, store: &store{},
			config: c, log: c.Log.With("component", "cluster", "node", c.NodeID), met: task.NewSignal(),
		},
		metrics: report.NewMetrics(), tasks: task.NewSet(context.Background()), fatalC: make(chan error, 1),
	}
	x.budgets.Store(c.budgets())
	x.budgetsChanged = task.NewBroadcast()
	x.watch = &diskWatch{n: x, stood: task.NewSignal(), compactAgain: make(map[uint32]time.Time)}
	x.view = routing.New(c.NodeID, &x.replicas, routing.Config{
		Strategy: c.SharedStrategy, CacheBytes: c.RouteCacheBytes, Visible: x.metrics.Visible, Detection: c.Detection,
		NoMember: func(m *shoalpb.Message) { leader.Lose(x.metrics.Dropped, c.Events, "no_member", "", m) },
	})
	return &Node{
		common: x, disks: &disks{x}, births: &births{common: x}, shards: &shards{common: x, unsaved: task.NewSignal()},
		leadership: &leadership{common: x}, announcer: &announcer{x}, suspicions: &suspicions{common: x, wake: task.NewSignal()},
	}
}

// open first checks what can fail without touching the disk: key files, and addresses in use.
func (n *Node) open() (err error) {
	if n.trust, err = trust.Open(n.trustConfig()); err != nil {
		return err
	}
	if n.listener, err = n.config.listen(n.config.RPCAddr); err != nil {
		return fmt.Errorf("listen for other nodes (rpc-addr): %w", err)
	}
	n.listener = early.Listener(n.listener, quiet.Conn)
	if err = n.config.tryListen(n.config.GossipAddr); err != nil {
		return fmt.Errorf("listen for gossip (gossip-addr): %w", err)
	}
	if err = n.disks.openDisk(); err != nil {
		return err
	}
	id := n.dir.Identity()
	n.disk, n.born = id.DiskID, id.ClusterID
	n.awaitsRoutes.Store(id.Former != "")
	n.self = raft.ServerID(n.config.NodeID + "/" + n.disk)
	if err := n.openNetwork(); err != nil {
		return err
	}
	return n.openFencing()
}

// tryListen returns an error if an address cannot be listened on.
func (c *Config) tryListen(addr string) error {
	l, err := c.listen(addr)
	if err != nil {
		return err
	}
	return l.Close()
}

// openNetwork serves the other nodes and starts gossip.
func (n *Node) openNetwork() (err error) {
	_, port, _ := net.SplitHostPort(n.listener.Addr().String())
	n.rpcName = net.JoinHostPort(n.config.advertised(n.config.RPCAddr), port)
	n.book = gossip.NewBook(n.knownAddress)
	codec := compat.Codec{CodecV2: raftnet.Counting(n.metrics.Sent, n.metrics.SentBytes), Format: n.view.Format}
	pc := raftnet.PoolConfig{Resolve: n.book.Resolve, Heard: n.book.Heard, Credentials: n.trust.Client(), Log: n.log, Cluster: n.clusterID, Codec: codec}
	if h := n.config.Net; h != nil {
		pc.Fault, pc.Dial = h.Fault, h.Dial
	}
	n.openPool(pc)
	others := peers.New(n.config.NodeID, n.pool, &n.replicas, n.view, func() []gossip.Member { return n.gossip.Members() }, n.clusterID)
	if n.clockSteps, err = timekeeper.OpenSteps(n.logs.Group(0)); err != nil {
		return err
	}
	n.clocks = peers.NewClocks(others, n.config.Clocks)
	n.clocks.Steps = n.clockSteps.Read
	n.Links = link.New(outbound.Config{
		Tasks: n.tasks, Log: n.log, Ready: n.Ready, Space: n.watch, AwaitsDisk: n.watch.IsAwaited, MaxWillBytes: n.config.MaxWillBytes,
		OpensRefused: n.metrics.OpensRefused, TakeoverAsked: n.metrics.TakeoverAsked,
	}, &n.replicas, leader.Config{
		Peers: others, Clocks: n.clocks, Limits: n.shards.shardLimits, LimitsChanged: n.budgetsChanged,
		MaxQueued: func() uint64 { return n.budgets.Load().MaxQueued },
		Dropped:   n.metrics.Dropped, Events: n.config.Events, Step: n.config.step, Fatal: n.fatal,
	})
	n.control = control.New(control.Config{
		Settle: n.AcceptSettle, Transfer: n.Leads.AcceptTransfer, RepairAfter: n.config.RepairAfter,
		Survey: func(ctx context.Context) control.Survey { // a node is low until it has half as much again as the reserve
			return report.Survey(ctx, n.Reporter, n.config.MinFreeBytes*3/2)
		},
		Log: n.log, Heard: func() []gossip.Member { return n.gossip.Heard() }, Birth: n.births.giveBirth, Late: n.metrics.Late, Step: n.config.step,
	}, others, &n.replicas)
	n.Reporter = report.New(report.Config{
		DiskID: n.disk, Boot: n.boot, Build: n.config.Build, Log: n.log, Ready: n.Ready, Disk: n.watch, Clocks: n.clocks,
		Members: others.Members, Listeners: n.config.Listeners, CutLinks: n.cutLinks,
	}, n.Links, n.control, &n.replicas)
	n.Inventory = report.NewInventory(n.Links, n.log)
	n.Questions = report.NewQuestions(n.config.Answer, n.Links.Peers)
	n.Traces = report.NewTraces(n.config.Events, n.Links.Peers)
	n.server = grpc.NewServer(append(raftnet.ServerOptions(n.config.NodeID, n.clusterID, n.trust.Server()), grpc.ForceServerCodecV2(codec))...)
	n.Backups = &backup.Taker{Source: &backup.Source{
		Node: n.config.NodeID, Replicas: &n.replicas, Leads: n.Leads, Visible: n.view.Visible, Free: n.watch.FreeBytes, Reserved: 2 * n.config.MinFreeBytes, Full: n.watch.IsFull,
	}, Peers: n.Links.Peers, Clocks: n.clocks, Build: n.config.Build, Log: n.log}
	n.mux = raftnet.NewMux(string(n.self), n.clusterID, n.pool, n.server, n.log)
	n.mux.CheckBoots(raftnet.Boots{Own: n.bootNow.Load, Told: n.bootTold.Load, Known: n.view.KnownBoot, RolledBack: n.disks.rolledBack})
	n.mux.CheckEnds(n.suspicions.raftEnds())
	n.births.birth = birth.New(n.births.birthConfig())
	peerpb.RegisterPeerServer(n.server, newPeerServer(n))
	peerpb.RegisterRelayServer(n.server, n.router.Server())
	if err := n.startGossip(); err != nil {
		return err
	}
	n.tasks.Run(n.router.Run)
	n.tasks.Run(n.watch.run)
	n.tasks.Run(n.suspicions.runSuspicions)
	n.tasks.Run(func(context.Context) {
		if err := n.server.Serve(n.listener); err != nil {
			n.log.Error("cannot serve other nodes", "err", err)
		}
	})
	return nil
}

// GossipAddr is where this node listens for gossip.
func (n *Node) GossipAddr() string { return n.gossip.Addr() }

// fatal stops the node for good. Fatal reports the first cause.
func (n *common) fatal(err error) {
	var bad *storage.BadDiskError
	if errors.As(err, &bad) {
		err = fmt.Errorf("%w. Start this node again: it gets its data from the others then, or says why it cannot", err)
	}
	n.log.Error("the node stops after an error", "err", err)
	if n.failed.CompareAndSwap(nil, &err) {
		if bad != nil {
			_ = n.dir.Condemn(bad.Reason) // so that the next start refuses the disk at once
		}
		n.fatalC <- err
	}
}

// Fatal delivers the error that stops the node, for example the first failed write. The
// process must exit without acknowledging anything more.
func (n *Node) Fatal() <-chan error { return n.fatalC }

// Live returns nil unless the process has to end.
func (n *Node) Live() error {
	if err := n.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// Ready returns nil if clients can be served, and the reason if not.
func (n *Node) Ready() error {
	phase, draining := n.now()
	switch {
	case draining:
		return errors.New("draining: about to stop")
	case phase != "":
		return withoutMajority(n, errors.New(phase))
	case n.watch.trouble() != nil:
		return n.watch.trouble()
	case !n.view.Lease.IsValid():
		return withoutMajority(n, fmt.Errorf("no lease from the directory's leader: %s", n.view.Lease.Why()))
	}
	if err := n.checkRecoveredRoutes(); err != nil {
		return err
	}
	return n.reach.why()
}

// Stray returns an error if this node is the only one of its cluster, and was told to join nodes
// that belong to another one. Its data directory has probably been used before. What its clients
// publish would not reach the clients of the others. Only a node that has no clients yet should ask:
// a node of another cluster must not disturb one that serves. What is left of the cluster from which
// this one was recovered does not count.
func (n *Node) Stray() error {
	foreign, looked := n.gossip.Foreign(n.dir.Identity().Former)
	nodes := 0
	n.view.Read(func(d *routing.Machine) { nodes = len(d.Nodes()) })
	switch {
	case len(n.config.Join) == 0 || nodes != 1:
		return nil
	case len(foreign) == 0 && !looked:
		return errors.New("looking for the nodes in join")
	case len(foreign) == 0:
		return nil
	}
	return fmt.Errorf("the data directory belongs to another cluster than %s: to join it, start with an empty data directory; else remove join",
		strings.Join(foreign, ", "))
}

// StepDown hands the node's leaderships to other nodes, because it is about to stop. It
// returns when the new leaders serve, or after successorTimeout. The node still serves clients.
func (n *Node) StepDown(ctx context.Context) {
	n.stepDown()
	n.gossip.SetMeta(n.meta())
	n.leadership.leave(ctx)
	n.leadership.awaitSuccessors(ctx)
}

// Drain makes the node refuse clients. Close does that too, but the clients go before.
func (n *Node) Drain() { n.drain() }

// Close tells the other nodes that this node's process has ended, and then stops everything:
// groups, network, disk. Connections that are still open are closed with an error.
func (n *Node) Close(ctx context.Context) error {
	n.drain()
	if p := n.Process(); p != nil {
		p.LoseClients(errStopping)
		retiring, cancel := context.WithTimeout(ctx, retireTimeout)
		p.Retire(retiring)
		cancel()
	}
	done := make(chan error, 1)
	go func() {
		n.disks.saveVersion()
		done <- n.shut()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("stop node: %w", ctx.Err())
	}
}

// shut stops everything, once.
func (n *Node) shut() error {
	n.once.Do(func() { n.closed = n.stopAll() })
	return n.closed
}

func (n *Node) stopAll() error {
	n.tasks.Stop()
	var errs []error
	for _, g := range n.replicas.All() {
		errs = append(errs, g.Close())
	}
	if n.gossip != nil {
		errs = append(errs, n.gossip.Close(context.Background()))
	}
	if n.mux != nil {
		errs = append(errs, n.mux.Close())
	}
	if n.server != nil {
		n.server.Stop()
	}
	if n.listener != nil {
		n.listener.Close() // closes it twice if the server had it; otherwise it was never served
	}
	if n.pool != nil {
		errs = append(errs, n.pool.Close())
	}
	n.tasks.Wait()
	for _, g := range n.replicas.All() { // one may have been opened meanwhile
		errs = append(errs, g.Close())
	}
	if n.logs != nil {
		errs = append(errs, n.logs.Close())
	}
	if n.dir != nil {
		errs = append(errs, n.dir.Close())
	}
	if n.fencing != nil { // last: agents take its end for that of the process
		errs = append(errs, n.fencing.Close())
	}
	return errors.Join(errs...)
}
