package outbound

import (
	"context"
	"io"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

type forwardStream = grpc.BidiStreamingClient[shoalpb.ForwardRequest, shoalpb.ForwardReply]

// localForward is the stream of a node to itself.
type localForward struct {
	take    func(*shoalpb.ForwardRequest) *shoalpb.ForwardReply
	ctx     context.Context
	cancel  context.CancelFunc
	replies chan *shoalpb.ForwardReply
}

func (l *localForward) Send(r *shoalpb.ForwardRequest) error {
	select {
	case l.replies <- l.take(r):
		return nil
	case <-l.ctx.Done():
		return io.EOF
	}
}

func (l *localForward) Recv() (*shoalpb.ForwardReply, error) {
	select {
	case r := <-l.replies:
		return r, nil
	case <-l.ctx.Done():
		return nil, io.EOF
	}
}

func (l *localForward) Close() { l.cancel() }

// DialForward opens a stream to a process. The stream breaks when the process is fenced.
func (n *Node) DialForward(parent context.Context, to routing.Process) (leader.ForwardPipe, error) {
	if to.Node == n.Peers.Node() {
		ctx, cancel := n.View.WhileAlive(parent, to)
		return &localForward{take: n.Takes, ctx: ctx, cancel: cancel, replies: make(chan *shoalpb.ForwardReply, peers.BatchesInFlight)}, nil
	}
	stream, cancel, err := n.openForward(parent, to)
	if err != nil {
		return nil, err
	}
	return peers.NewRemotePipe(stream, cancel), nil
}

// openForward opens a stream to a process of another node. The caller must call cancel when it is done.
func (n *Node) openForward(parent context.Context, to routing.Process) (stream forwardStream, cancel context.CancelFunc, err error) {
	ctx, cancel := n.View.WhileAlive(parent, to)
	peer, err := n.Peers.Client(to.Node)
	if err == nil {
		stream, err = peer.Forward(n.Peers.Numbered(ctx))
	}
	if err != nil {
		cancel()
		return nil, nil, err
	}
	return stream, cancel, nil
}
