package cluster

import (
	"context"
	"encoding/json"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/report"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// peerServer implements the RPCs that other nodes call.
type peerServer struct{ n *Node }

func (s *peerServer) Feed(stream grpc.BidiStreamingServer[shoalpb.FeedRequest, shoalpb.FeedReply]) error {
	return s.n.Links.Leads.ServeFeed(stream)
}

func (s *peerServer) Forward(stream grpc.BidiStreamingServer[shoalpb.ForwardRequest, shoalpb.ForwardReply]) error {
	return s.n.Links.ServeForward(stream)
}

func (s *peerServer) Lease(stream grpc.BidiStreamingServer[shoalpb.LeaseRequest, shoalpb.LeaseReply]) error {
	return s.n.control.ServeLease(stream)
}

func (s *peerServer) Announce(ctx context.Context, r *shoalpb.AnnounceRequest) (*shoalpb.AnnounceReply, error) {
	if r.CallBack {
		s.n.callBack(r)
	}
	return s.n.control.AcceptAnnounce(ctx, r), nil
}

func (s *peerServer) Takeover(_ context.Context, r *shoalpb.TakeoverRequest) (*shoalpb.TakeoverReply, error) {
	return s.n.Links.AcceptTakeover(r), nil
}

func (s *peerServer) Await(ctx context.Context, r *shoalpb.AwaitRequest) (*shoalpb.AwaitReply, error) {
	return s.n.Links.Leads.AcceptAwait(ctx, r), nil
}

func (s *peerServer) Reconfigure(ctx context.Context, r *shoalpb.ReconfigureRequest) (*shoalpb.ReconfigureReply, error) {
	return s.n.control.Groups.Reconfigure(ctx, r), nil
}

func (s *peerServer) Operate(ctx context.Context, r *shoalpb.OperateRequest) (*shoalpb.OperateReply, error) {
	return s.n.control.AcceptOperate(ctx, r), nil
}

func (s *peerServer) Retained(ctx context.Context, r *shoalpb.RetainedRequest) (*shoalpb.RetainedReply, error) {
	if r.Group == 0 {
		return s.n.Links.RetainedReader.AcceptSearch(ctx, r), nil
	}
	return s.n.Links.Leads.AcceptRetained(ctx, r), nil
}

func (s *peerServer) Settle(ctx context.Context, r *shoalpb.SettleRequest) (*shoalpb.SettleReply, error) {
	return s.n.Links.AcceptSettle(ctx, r), nil
}

func (s *peerServer) Transfer(ctx context.Context, r *shoalpb.TransferRequest) (*shoalpb.TransferReply, error) {
	return s.n.Links.Leads.AcceptTransfer(ctx, r.Transfer), nil
}

func (s *peerServer) Arrive(ctx context.Context, r *shoalpb.ArriveRequest) (*shoalpb.ArriveReply, error) {
	return s.n.Links.Leads.AcceptArrive(ctx, r), nil
}

func (s *peerServer) Hello(_ context.Context, r *shoalpb.HelloRequest) (*shoalpb.HelloReply, error) {
	if r.Space {
		return &shoalpb.HelloReply{Space: s.n.diskSpace()}, nil
	}
	reply := s.n.birth.Answer(r)
	s.n.clocks.Tell(reply)
	status, err := json.Marshal(s.n.Status())
	if err == nil {
		reply.Status = status
	}
	return reply, nil
}

func (s *peerServer) Sessions(ctx context.Context, r *shoalpb.SessionsRequest) (*shoalpb.SessionsReply, error) {
	return s.n.Links.Leads.AcceptSessions(ctx, r), nil
}

func (s *peerServer) Registers(ctx context.Context, r *shoalpb.RegistersRequest) (*shoalpb.RegistersReply, error) {
	return s.n.Links.Leads.AcceptRegisters(ctx, r), nil
}

func (s *peerServer) History(ctx context.Context, r *shoalpb.HistoryRequest) (*shoalpb.HistoryReply, error) {
	return s.n.Links.Leads.AcceptHistory(ctx, r), nil
}

func (s *peerServer) Erase(ctx context.Context, r *shoalpb.EraseRequest) (*shoalpb.EraseReply, error) {
	return s.n.AcceptErase(ctx, r), nil
}

func (s *peerServer) Holdings(_ context.Context, r *shoalpb.HoldingsRequest) (*shoalpb.HoldingsReply, error) {
	return s.n.Links.Leads.AcceptHoldings(r), nil
}

func (s *peerServer) Absence(_ context.Context, r *shoalpb.AbsenceRequest) (*shoalpb.AbsenceReply, error) {
	return s.n.Links.AcceptAbsence(r), nil
}

func (s *peerServer) Clients(_ context.Context, r *shoalpb.ClientsRequest) (*shoalpb.ClientsReply, error) {
	return s.n.Links.AcceptClients(r), nil
}

func (s *peerServer) Ask(_ context.Context, r *shoalpb.AskRequest) (*shoalpb.AskReply, error) {
	answer, err := s.n.config.Answer(r.Question, r.Query)
	if errors.Is(err, report.ErrUnknownQuestion) {
		return nil, status.Error(codes.Unimplemented, err.Error())
	}
	return &shoalpb.AskReply{Answer: answer}, err
}

func (s *peerServer) Watch(r *shoalpb.WatchRequest, stream grpc.ServerStreamingServer[shoalpb.WatchReply]) error {
	return s.n.ServeWatch(r, stream)
}

func (s *peerServer) Kick(_ context.Context, r *shoalpb.KickRequest) (*shoalpb.KickReply, error) {
	return s.n.Links.AcceptKick(r), nil
}

func (s *peerServer) Hold(r *shoalpb.HoldRequest, stream grpc.ServerStreamingServer[shoalpb.HoldReply]) error {
	return s.n.Backups.Source.Hold(stream.Context(), r, stream.Send)
}

func (s *peerServer) Copy(r *shoalpb.CopyRequest, stream grpc.ServerStreamingServer[shoalpb.BackupBlock]) error {
	return s.n.Backups.Source.Copy(stream.Context(), r, stream.Send)
}

func (s *peerServer) Load(ctx context.Context, r *shoalpb.LoadRequest) (*shoalpb.LoadReply, error) {
	return s.n.Backups.Source.AcceptLoad(ctx, r), nil
}
