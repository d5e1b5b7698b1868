package outbound

import (
	"context"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Two nodes may be unable to reach each other while both reach the others. Neither is fenced then, so
// messages from one to the subscribers of the other would wait for ever. So would the next connections of
// their publishers, and new subscriptions. Therefore a third node relays these messages. The target
// recognises repeats by their numbers, whichever way they come.
//
// This is needed only during upgrades: from format 13 on, nodes relay whole connections
// (cluster/internal/network/relay).

const (
	// relayKey is the header that asks a node to relay a stream; its value is the target node. The
	// response has the same header when the target is reached.
	relayKey = "shoal-forward-to"
	// relayTimeout bounds the wait for that response, because builds that cannot relay send none.
	relayTimeout = time.Second
	// relayLifetime is how long a stream is relayed. Then the sender tries the direct way again.
	relayLifetime = 5 * time.Minute
)

// openRelay opens a stream to an unreachable node through a third one. cancel must end ctx.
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
	peer, err := n.Peers.Client(others[rand.IntN(len(others))]) // random, so that a retry may take another one
	if err != nil {
		return nil, err
	}
	late := time.AfterFunc(relayTimeout, cancel)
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

// Relay passes a stream on to another node if its header asks for that, and reports whether it does.
func (n *Node) Relay(stream grpc.BidiStreamingServer[shoalpb.ForwardRequest, shoalpb.ForwardReply]) (relayed bool, err error) {
	md, _ := metadata.FromIncomingContext(stream.Context())
	if len(md[relayKey]) == 0 {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(stream.Context(), relayLifetime)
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
		for relayMessage(stream, out) == nil {
		}
	}()
	for err == nil {
		err = relayMessage(out, stream)
	}
	return true, err
}

// relayMessage passes one message on without decoding it.
func relayMessage(from interface{ RecvMsg(any) error }, to interface{ SendMsg(any) error }) error {
	m := new(raftnet.Raw)
	if err := from.RecvMsg(m); err != nil {
		return err
	}
	return to.SendMsg(m)
}
