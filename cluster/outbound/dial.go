package outbound

import (
	"context"
	"io"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftnet"
	"github.com/shoalmq/shoal/cluster/routing"
	formats "github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Two nodes may be out of each other's reach while both reach the others. Nobody is fenced then, so messages
// for the subscribers of one of them would wait for ever at the other one, and everybody who waits for such
// messages with them: their publishers' next connections, and new subscriptions. So a third node passes them on.
// The target recognises repeats by their numbers, whichever way they come. This is for upgrades only: nodes of
// stream.FormatFlow and later relay whole connections (cluster/internal/relay).

const (
	// relayKey is in the header of a stream that another node is to pass on, with the name of the target. The
	// answer has it when the target is reached.
	relayKey = "shoal-forward-to"
	// relayPatience bounds the wait for that answer: builds that cannot pass streams on do not answer.
	relayPatience = time.Second
	// relayTime is how long a stream is passed on. Then the sender tries the direct way again.
	relayTime = 5 * time.Minute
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

// openForward opens a stream to a process of another node. cancel must be called in the end.
func (n *Node) openForward(parent context.Context, to routing.Process) (stream forwardStream, cancel context.CancelFunc, err error) {
	ctx, cancel := n.View.WhileAlive(parent, to)
	peer, err := n.Peers.Client(to.Node)
	if err == nil {
		stream, err = peer.Forward(n.Peers.Numbered(ctx))
	}
	if err != nil && ctx.Err() == nil && n.View.Format() < formats.FormatFlow {
		if relayed, failed := n.openRelay(ctx, cancel, to.Node); failed == nil {
			stream, err = relayed, nil
		}
	}
	if err != nil {
		cancel()
		return nil, nil, err
	}
	return stream, cancel, nil
}

// openRelay opens a stream to a node that this one cannot reach, through one of the others. cancel ends ctx.
func (n *Node) openRelay(ctx context.Context, cancel context.CancelFunc, to string) (forwardStream, error) {
	var others []string
	n.View.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			if x.Up && x.Info.Node != to && x.Info.Node != n.Peers.Node() {
				others = append(others, x.Info.Node)
			}
		}
	})
	if len(others) == 0 {
		return nil, peers.ErrNoLeader
	}
	peer, err := n.Peers.Client(others[rand.IntN(len(others))]) // another one each time
	if err != nil {
		return nil, err
	}
	late := time.AfterFunc(relayPatience, cancel)
	defer late.Stop()
	stream, err := peer.Forward(metadata.AppendToOutgoingContext(ctx, relayKey, to))
	if err != nil {
		return nil, err
	}
	if header, err := stream.Header(); err != nil || len(header[relayKey]) == 0 {
		return nil, peers.ErrNotTaken
	}
	return stream, nil
}

// Relay passes a stream on if it is for another node.
func (n *Node) Relay(stream grpc.BidiStreamingServer[shoalpb.ForwardRequest, shoalpb.ForwardReply]) (relayed bool, err error) {
	md, _ := metadata.FromIncomingContext(stream.Context())
	if len(md[relayKey]) == 0 {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(stream.Context(), relayTime)
	defer cancel()
	peer, err := n.Peers.Client(md[relayKey][0])
	if err != nil {
		return true, err
	}
	out, err := peer.Forward(ctx)
	if err != nil {
		return true, err
	}
	if err := stream.SendHeader(metadata.Pairs(relayKey, md[relayKey][0])); err != nil {
		return true, err
	}
	go func() {
		defer cancel()
		for pass(stream, out) == nil {
		}
	}()
	for err == nil {
		err = pass(out, stream)
	}
	return true, err
}

// pass passes one message on, without looking into it.
func pass(from interface{ RecvMsg(any) error }, to interface{ SendMsg(any) error }) error {
	m := new(raftnet.Raw)
	if err := from.RecvMsg(m); err != nil {
		return err
	}
	return to.SendMsg(m)
}
