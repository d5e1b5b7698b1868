package control

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
	"google.golang.org/grpc"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
)

// Controller does the work of the directory's leader, while this node leads it, and passes
// requests to that leader otherwise: leases of processes, members of groups, operators'
// commands. Safe for concurrent use.
type Controller struct {
	Groups   Groups
	c        Config
	peers    *peers.Peers
	view     *routing.View
	replicas *raftgroup.Replicas

	leases atomic.Pointer[leaseServer] // while this node leads the directory
	// rebalance wakes the reconciler for an operator; waiting says what the reconciler waits
	// for.
	rebalance task.Signal
	waiting   atomic.Pointer[string]
	// operatorMu is held while an operator's command checks and changes the wanted state of the nodes.
	operatorMu sync.Mutex
	absences   absences
}

// Config has what a controller needs from its node. It does not change.
type Config struct {
	Log *slog.Logger
	// Heard returns the nodes that gossip knows.
	Heard func() []gossip.Member
	// Birth proposes the first command of a cluster, if the directory has none.
	Birth func(ctx context.Context, g routing.Replica)
	Late  *prometheus.CounterVec // late lease renewals, by node
	Step  func(ctx context.Context, what string)
	// DisksStall reports whether no majority of the directory's voters can write, because disks do not
	// answer. It may be nil.
	DisksStall func() bool
	// RepairAfter is how long a node may be down before its replicas are rebuilt on other nodes. 0 means
	// 10 minutes, and a negative value never.
	RepairAfter time.Duration
	// Survey asks all nodes that are up. If it is nil, the survey is empty.
	Survey func(context.Context) Survey
	// Settle and Transfer handle requests to the shards that this node leads.
	Settle   func(context.Context, *shoalpb.SettleRequest) *shoalpb.SettleReply
	Transfer func(context.Context, *shoalpb.Transfer) *shoalpb.TransferReply
}

func New(c Config, p *peers.Peers, replicas *raftgroup.Replicas) *Controller {
	return &Controller{Groups: Groups{p, replicas}, c: c, peers: p, view: p.View(), replicas: replicas, rebalance: task.NewSignal()}
}

// WaitsFor says what keeps replicas from moving to where they should be, "" if nothing does.
// Only the directory's leader knows.
func (n *Controller) WaitsFor() string {
	if w := n.waiting.Load(); w != nil {
		return *w
	}
	return ""
}

// NodesChanged is called when the directory's nodes have changed, or a process was fenced.
func (n *Controller) NodesChanged() {
	if s := n.leases.Load(); s != nil {
		s.nodesChanged()
	}
}

// Behind returns how long each process has lacked an entry of the directory. It returns nil if
// this node does not lead the directory.
func (n *Controller) Behind() map[string]time.Duration {
	if s := n.leases.Load(); s != nil {
		return s.behind()
	}
	return nil
}

// GrantsTooLate reports whether this node leads the directory, and the others answer it so slowly
// that their leases lapse.
func (n *Controller) GrantsTooLate() bool {
	s := n.leases.Load()
	return s != nil && s.tooLate.Load()
}

// Lead starts the work of the directory's leader. The function that it returns waits until
// that has ended.
func (n *Controller) Lead(ctx context.Context, replica *raftgroup.Replica, term uint64) (wait func()) {
	g := routing.Replica{Replica: replica}
	t := task.NewSet(ctx)
	t.Run(func(ctx context.Context) { n.c.Birth(ctx, g) })
	s := newLeaseServer(n, g, term)
	n.leases.Store(s)
	s.nodesChanged()
	t.Run(s.run)
	t.Run(s.watchExpiries)
	t.Run(g.AnnounceCommits)
	t.Run(newReconciler(n, g).run)
	t.Run((&slotMover{c: &n.c, g: g, peers: n.peers, groups: &n.Groups, firstUnpausedNode: s.firstUnpausedNode, maxSlots: firstTransferSlots}).run)
	return func() {
		n.leases.CompareAndSwap(s, nil)
		close(s.done)
		t.Wait()
	}
}

// OpenLease opens the lease stream from this node to itself, while it leads the directory.
func (n *Controller) OpenLease(ctx context.Context) LeasePipe {
	return &localLease{n: n, ctx: ctx, stream: newLeaseStream()}
}

// ServeLease serves the lease stream of another node.
func (n *Controller) ServeLease(stream grpc.BidiStreamingServer[shoalpb.LeaseRequest, shoalpb.LeaseReply]) error {
	s := n.leases.Load()
	if s == nil {
		return stream.Send(&shoalpb.LeaseReply{NotLeader: true, Leader: n.peers.Hint(0)})
	}
	asker := newLeaseStream()
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	go func() {
		defer s.removeStream(asker)
		defer cancel()
		for {
			r, err := stream.Recv() // fails when the stream ends, at the latest when ServeLease returns
			if err != nil {
				return
			}
			s.handleRequest(r, asker)
		}
	}()
	for {
		select {
		case r := <-asker.replies:
			if err := stream.Send(r); err != nil {
				return err
			}
		case <-s.done:
			return stream.Send(&shoalpb.LeaseReply{NotLeader: true, Leader: n.peers.Hint(0)})
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
