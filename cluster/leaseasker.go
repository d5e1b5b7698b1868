package cluster

import (
	"context"
	"errors"
	"time"

	peerpb "github.com/shoalmq/shoal/proto/peer"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/control"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/sender"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// runLease asks the directory's leader for leases, on whichever node it is.
func runLease(ctx context.Context, n *Node) {
	o := peers.ToGroup
	o.Tick = n.view.Detection.Renew
	sender.Run(ctx, &leaseAsker{n: n, c: n.view.Lease, leader: peers.NewSearch(n.Peers, 0)}, o)
}

// leaseAsker is the lease stream of this node. It is owned by runLease.
type leaseAsker struct {
	n      *Node
	c      *routing.Lease
	leader peers.Search
	// say: a request is due; renew: the request asks for a lease.
	say, renew bool
	// owed: a renewal was sent, and no reply has come since.
	owed bool
	// toldTwin is when the log last reported that another process uses this node's id.
	toldTwin time.Time
}

// Wait implements sender.Stream.
func (a *leaseAsker) Wait(ctx context.Context) bool { return ctx.Err() == nil }

// Dial implements sender.Stream.
func (a *leaseAsker) Dial(ctx context.Context) (control.LeasePipe, error) {
	g := a.n.replicas.Get(0)
	if g == nil {
		return nil, errors.New("this node has no copy of the directory yet")
	}
	if g.Leads() {
		a.leader.Here()
		return a.n.control.OpenLease(ctx), nil
	}
	return peers.DialLeader(ctx, &a.leader, 0, func(ctx context.Context, p peerpb.PeerClient) (grpc.BidiStreamingClient[shoalpb.LeaseRequest, shoalpb.LeaseReply], error) {
		return p.Lease(ctx)
	})
}

// Begin implements sender.Stream.
func (a *leaseAsker) Begin() { a.say, a.renew, a.owed = true, true, false }

// Wake implements sender.Stream.
func (a *leaseAsker) Wake() <-chan struct{} { return a.c.Applied }

// Tick implements sender.Stream.
func (a *leaseAsker) Tick() { a.say, a.renew = true, true }

// Next implements sender.Stream. A node that is silent still reports, but asks for no lease.
func (a *leaseAsker) Next() (*shoalpb.LeaseRequest, bool) {
	if a.c.IsDue() {
		a.say, a.renew = true, a.renew || !a.c.IsValid()
	}
	p := a.n.Process()
	if !a.say || p == nil {
		return nil, false
	}
	if why := a.n.watch.silence(); why != nil {
		a.renew = false
		a.c.Fail(why.Error())
	}
	over := p.IsRetired()
	r := &shoalpb.LeaseRequest{
		Node: a.n.config.NodeID, Boot: p.Boot(), Renew: a.renew && !over, Over: over,
		Sent: uint64(task.BootTime()), Clients: a.n.clients.Load(), Paused: p.PausedFor(),
	}
	r.Copy = a.c.OfCopy()        // after Sent: replacing this copy later voids the grant
	r.Applied = a.n.view.Index() // of this copy, or of a later one that forgot entries
	r.Settled = p.Underway.Settled(r.Applied)
	a.owed = a.owed || r.Renew
	a.say, a.renew = false, false
	return r, true
}

// Owed implements sender.Stream: only renewals are answered.
func (a *leaseAsker) Owed() bool { return a.owed }

// Take implements sender.Stream.
func (a *leaseAsker) Take(r *shoalpb.LeaseReply) error {
	a.owed = false
	c := a.c
	switch {
	case r.NotLeader:
		return peers.NotLeading(r.Leader)
	case r.Fenced:
		if p := a.n.Process(); p != nil && r.Boot == p.Boot() {
			p.SetFenced()
		}
	case r.Granted:
		c.Grant(r.Boot, time.Duration(r.Sent))
	case r.Reason != "":
		c.Fail(r.Reason)
	}
	if r.Twin != "" && time.Since(a.toldTwin) > time.Minute {
		a.toldTwin = time.Now()
		a.n.log.Error("two processes are this node: the other one is refused until it has a node-id of its own", "this", a.n.rpcName, "other", r.Twin)
	}
	if r.Visible > 0 {
		c.Told(r.Term, r.Visible)
		if r.Settled > 0 {
			a.n.view.MetFence(r.Fence) // first: see Registers.settleNow
			c.ToldSettled(r.Term, r.Settled)
		}
		a.n.view.Visible.Wake.Set()
	}
	return nil
}

// Left implements sender.Stream.
func (a *leaseAsker) Left(err error) time.Duration {
	a.leader.Left(err)
	a.c.Fail(unanswered(err))
	return 0
}

// unanswered returns the reason for which there is no lease after a stream has ended with err, "" if the
// leader does not answer. Operators and clients read it.
func unanswered(err error) string {
	switch s, ok := status.FromError(err); {
	case !ok:
		return "the directory: " + err.Error()
	case s.Code() == codes.Unavailable, s.Code() == codes.Canceled, s.Code() == codes.DeadlineExceeded:
		return ""
	default:
		return "the directory: " + s.Message()
	}
}
