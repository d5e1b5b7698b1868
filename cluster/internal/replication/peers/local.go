package peers

import (
	"context"
	"io"

	peerpb "github.com/shoalmq/shoal/proto/peer"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/network/compat"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// localPipe passes batches to a group that this node leads, by function calls instead of a
// connection.
type localPipe struct {
	g       *raftgroup.Replica
	format  func() uint32
	ctx     context.Context
	cancel  context.CancelFunc
	replies chan *shoalpb.AppendReply
}

func (p *localPipe) Send(r *shoalpb.AppendRequest) error {
	var err error
	if r.Batch, err = compat.Downgrade(p.format(), (*shoalpb.Batch)(nil), r.Batch); err != nil {
		p.cancel()
		return err
	}
	if p.g.Leads() && p.g.ProposeBatch(p.ctx, r, p.answer) {
		return nil
	}
	p.cancel()
	return raftgroup.ErrNotLeader
}

// answer is called in the order of Send. It does not block, because at most BatchesInFlight
// batches are unanswered.
func (p *localPipe) answer(r raftgroup.Result, err error) {
	select {
	case p.replies <- AppendReply(r, err):
	case <-p.ctx.Done():
	}
}

func (p *localPipe) Recv() (*shoalpb.AppendReply, error) {
	select {
	case r := <-p.replies:
		return r, nil
	case <-p.ctx.Done():
	}
	select { // answers that came before the end
	case r := <-p.replies:
		return r, nil
	default:
		return nil, io.EOF
	}
}

func (p *localPipe) Close() { p.cancel() }

func newLocalPipe(ctx context.Context, g *raftgroup.Replica, format func() uint32) *localPipe {
	p := &localPipe{g: g, format: format, replies: make(chan *shoalpb.AppendReply, 4*BatchesInFlight)}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

func AppendReply(r raftgroup.Result, err error) *shoalpb.AppendReply {
	if err != nil {
		return &shoalpb.AppendReply{Error: err.Error()}
	}
	return &shoalpb.AppendReply{
		Answer: r.Batch, BeatIntervalUs: uint32(r.BeatInterval.Microseconds()), BeatAfterUs: r.BeatAfter.Microseconds(),
		Skipped: r.Skipped, Congested: r.Congested,
	}
}

// DialGroup opens a stream of batches to the leader of o's group.
func DialGroup(ctx context.Context, o *Search) (BatchPipe, error) {
	if g := o.p.replicas.Get(o.group); g != nil && g.Leads() {
		o.node = ""
		return newLocalPipe(ctx, g, o.p.view.Format), nil
	}
	return DialLeader(ctx, o, 0, func(ctx context.Context, p peerpb.PeerClient) (grpc.BidiStreamingClient[shoalpb.AppendRequest, shoalpb.AppendReply], error) {
		return p.Append(ctx)
	})
}

// BatchPipe carries encoded batches to one leader and their replies back.
type BatchPipe = streamloop.Pipe[*shoalpb.AppendRequest, *shoalpb.AppendReply]
