package cluster

import (
	"context"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Append answers the batches of one peer, in order.
func (s *peerServer) Append(stream grpc.BidiStreamingServer[shoalpb.AppendRequest, shoalpb.AppendReply]) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	slots := make(chan chan *shoalpb.AppendReply, 64)
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		defer cancel()
		for slot := range slots {
			select {
			case r := <-slot:
				if stream.Send(r) != nil {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	defer func() { <-sent }()
	defer close(slots)
	for {
		req, err := stream.Recv()
		if err != nil {
			return err
		}
		slot := make(chan *shoalpb.AppendReply, 1)
		s.acceptBatch(ctx, req, slot)
		select {
		case slots <- slot:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// acceptBatch proposes one batch; its reply goes into slot.
func (s *peerServer) acceptBatch(ctx context.Context, req *shoalpb.AppendRequest, slot chan *shoalpb.AppendReply) {
	g := s.n.replicas.Get(req.Group)
	if g == nil || !g.Leads() {
		slot <- &shoalpb.AppendReply{NotLeader: true, Leader: s.n.Links.Peers.Hint(req.Group)}
		return
	}
	if err := g.CheckBatch(req.Batch); err != nil {
		s.n.log.Error("a peer sent a batch that this build cannot apply", "group", g.Name(), "err", err)
		slot <- &shoalpb.AppendReply{Error: err.Error()}
		return
	}
	g.ProposeBatch(ctx, req, func(r raftgroup.Result, err error) { slot <- peers.AppendReply(r, err) })
}
