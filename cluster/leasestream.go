package cluster

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/internal/node/control"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// runLease asks the directory's leader for leases, on whichever node it is.
func (n *Node) runLease(ctx context.Context) {
	o := peers.ToGroup
	o.Tick = n.view.Detection.Renew
	streamloop.Run(ctx, &leaseStream{n: n, lease: n.view.Lease, leader: peers.NewLeaseSearch(n.Links.Peers)}, o)
}

// leaseStream is the state of runLease: it requests and renews the lease of this node.
type leaseStream struct {
	n      *Node
	lease  *routing.Lease
	leader peers.Search
	// requestDue is set if a request has to be sent, and renew if that request asks for a lease.
	requestDue, renew bool
	// replyDue is set if a renewal was sent, and no reply has come since.
	replyDue bool
	// duplicateLogged is when the log last reported that another process uses this node's id.
	duplicateLogged time.Time
}

// Wait implements streamloop.Stream.
func (s *leaseStream) Wait(ctx context.Context) bool { return ctx.Err() == nil }

// Dial implements streamloop.Stream.
func (s *leaseStream) Dial(ctx context.Context) (control.LeasePipe, error) {
	g := s.n.replicas.Get(0)
	if g == nil {
		return nil, errors.New("this node has no copy of the directory yet")
	}
	if g.Leads() {
		s.leader.Here()
		return s.n.control.OpenLease(ctx), nil
	}
	return peers.DialLeader(ctx, &s.leader, 0, func(ctx context.Context, p peerpb.PeerClient) (grpc.BidiStreamingClient[shoalpb.LeaseRequest, shoalpb.LeaseReply], error) {
		return p.Lease(ctx)
	})
}

// Begin implements streamloop.Stream.
func (s *leaseStream) Begin() { s.requestDue, s.renew, s.replyDue = true, true, false }

// Wake implements streamloop.Stream.
func (s *leaseStream) Wake() <-chan struct{} { return s.lease.Applied }

// Tick implements streamloop.Stream.
func (s *leaseStream) Tick() { s.requestDue, s.renew = true, true }

// Next implements streamloop.Stream. A node that is silent still reports, but asks for no lease.
func (s *leaseStream) Next() (*shoalpb.LeaseRequest, bool) {
	if s.lease.IsDue() {
		s.requestDue, s.renew = true, s.renew || !s.lease.IsValid()
	}
	p, boot := s.n.Links.Process(), s.n.Links.Boot.Load()
	if !s.requestDue || p == nil || boot == 0 {
		return nil, false
	}
	if why := s.n.health.silenceReason(); why != nil {
		s.renew = false
		s.lease.Fail(why.Error())
	}
	over := p.IsRetired()
	r := &shoalpb.LeaseRequest{
		Node: s.n.config.NodeID, Boot: boot, Renew: s.renew && !over, Over: over,
		Sent: uint64(task.BootTime()), Clients: s.n.hasClients.Load(), Paused: p.PausedFor(),
	}
	r.Copy = s.lease.OfCopy()    // after Sent: replacing this copy later voids the grant
	r.Applied = s.n.view.Index() // of this copy, or of a later one that forgot entries
	r.Settled = p.Underway.Settled(r.Applied)
	s.replyDue = s.replyDue || r.Renew
	s.requestDue, s.renew = false, false
	return r, true
}

// Owed implements streamloop.Stream: only renewals are answered.
func (s *leaseStream) Owed() bool { return s.replyDue }

// Take implements streamloop.Stream.
func (s *leaseStream) Take(r *shoalpb.LeaseReply) error {
	s.replyDue = false
	switch {
	case r.NotLeader:
		return peers.NotLeading(r.Leader)
	case r.Fenced:
		if p := s.n.Links.Process(); p != nil && r.Boot == s.n.Links.Boot.Load() {
			p.SetFenced()
		}
	case r.Granted:
		s.lease.Grant(r.Boot, time.Duration(r.Sent))
	case r.Reason != "":
		s.lease.Fail(r.Reason)
	}
	if r.Twin != "" {
		s.n.health.duplicates.note(r.Twin)
	}
	if r.Twin != "" && time.Since(s.duplicateLogged) > time.Minute {
		s.duplicateLogged = time.Now()
		s.n.log.Error("duplicate node-id: another process uses this node's id, and is refused. It is a copy of this machine, or needs an id of its own", "this", s.n.rpcAddr, "other", r.Twin)
	}
	if r.Visible > 0 {
		s.lease.Told(r.Term, r.Visible)
		if r.Settled > 0 {
			s.n.view.MetFence(r.Fence) // first: see Registers.settleNow
			s.lease.ToldSettled(r.Term, r.Settled)
		}
		s.n.view.Visible.Wake.Set()
	}
	return nil
}

// Left implements streamloop.Stream.
func (s *leaseStream) Left(err error) time.Duration {
	s.leader.Left(err)
	s.lease.Fail(leaseFailureReason(err))
	return 0
}

// leaseFailureReason explains to operators and clients why there is no lease, after the stream has ended with err.
// It returns "" if the leader does not answer.
func leaseFailureReason(err error) string {
	switch s, ok := status.FromError(err); {
	case !ok:
		return "the directory: " + err.Error()
	case s.Code() == codes.Unavailable, s.Code() == codes.Canceled, s.Code() == codes.DeadlineExceeded:
		return ""
	default:
		return "the directory: " + s.Message()
	}
}
