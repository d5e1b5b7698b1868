package clustertest

import (
	"context"
	"log/slog"
	"net"
	"testing"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// DialPeer returns a client that calls a real node as a member of its cluster would. dial connects to addr.
func DialPeer(t testing.TB, clusterID, node, addr string, dial func(ctx context.Context, addr string) (net.Conn, error)) (peerpb.PeerClient, error) {
	pool := raftnet.NewPool(raftnet.PoolConfig{
		Log: slog.New(slog.DiscardHandler), Cluster: func() string { return clusterID },
		Resolve: func(string) ([]string, error) { return []string{addr}, nil },
		Dial: func(ctx context.Context, _ string, _ raftnet.Class, to string) (net.Conn, error) {
			return dial(ctx, to)
		},
	})
	t.Cleanup(func() { pool.Close() })
	conn, err := pool.Conn(node, raftnet.Data)
	if err != nil {
		return nil, err
	}
	return peerpb.NewPeerClient(conn), nil
}

// CallEmpty sends an empty message to any method between nodes, such as "/shoal.v1.Peer/Hello", and waits for the first answer.
func CallEmpty(ctx context.Context, conn *grpc.ClientConn, method string) error {
	call, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method, grpc.ForceCodecV2(raftnet.Codec))
	if err != nil {
		return err
	}
	_ = call.SendMsg(&shoalpb.HelloRequest{}) // any message may be empty; RecvMsg has the error
	_ = call.CloseSend()
	return call.RecvMsg(new(raftnet.Raw))
}
