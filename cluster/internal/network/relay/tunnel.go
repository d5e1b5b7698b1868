package relay

import (
	"context"
	"fmt"
	"net"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// Dial connects to a node at one of its addresses, on the present way. It is raftnet.PoolConfig.Route.
func (r *Router) Dial(ctx context.Context, node string, class raftnet.Class, address string) (net.Conn, error) {
	via, lasts := r.wayTo(node)
	return r.dial(ctx, via, lasts, &shoalpb.TunnelFrame{To: node, Class: uint32(class), Address: address})
}

// wayTo returns the node that relays connections to another one, "" for none, and a context that ends
// with this way.
func (r *Router) wayTo(node string) (via string, lasts context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.peers[node]; p != nil {
		return p.way.via, p.tunnels
	}
	return "", context.Background()
}

// dial makes the connection that the first frame of a tunnel asks for. ctx limits the dial. A
// relayed connection ends with lasts.
func (r *Router) dial(ctx context.Context, via string, lasts context.Context, open *shoalpb.TunnelFrame) (net.Conn, error) {
	class := raftnet.Class(open.Class)
	switch {
	case open.Class > uint32(raftnet.Probe):
		return nil, fmt.Errorf("unknown class of connections: %d", open.Class)
	case via == "":
		r.noteDial(open.To)
		return r.c.Pool.DialDirect(ctx, open.To, class, open.Address)
	case slices.Contains(open.Passed, via):
		return nil, errNoWay
	}
	open.Passed = append(open.Passed, r.c.Node)
	life, end := context.WithCancel(lasts)
	defer context.AfterFunc(ctx, end)()
	stream, err := r.openTunnel(life, via, open)
	if err != nil {
		end()
		return nil, fmt.Errorf("through node %s: %w", via, err)
	}
	near, far := net.Pipe() // it has the deadlines that TLS and gRPC set
	context.AfterFunc(life, func() { far.Close() })
	go func() {
		defer end()
		copyBothWays(far, stream)
	}()
	return near, nil
}

// openTunnel returns when the last node on the way has made the connection. The tunnel uses the
// neighbour's connection of the same class, so heartbeats do not wait behind entries there either.
func (r *Router) openTunnel(ctx context.Context, via string, open *shoalpb.TunnelFrame) (tunnelStream, error) {
	class := raftnet.Class(open.Class)
	r.c.Pool.Redial(via, class)
	conn, err := r.c.Pool.Conn(via, class)
	if err != nil {
		return nil, err
	}
	stream, err := peerpb.NewRelayClient(conn).Tunnel(ctx)
	if err != nil {
		return nil, err
	}
	_ = stream.Send(open) // if it fails, Recv says why
	_, err = stream.Recv()
	return stream, err
}

// Tunnel connects to the node that the first frame names, and carries the bytes both ways. It connects
// only to addresses that this node knows for that one.
func (s server) Tunnel(stream grpc.BidiStreamingServer[shoalpb.TunnelFrame, shoalpb.TunnelFrame]) error {
	open, err := stream.Recv()
	if err != nil {
		return err
	}
	via, lasts := s.r.wayTo(open.To)
	conn, err := s.r.dial(stream.Context(), via, lasts, open)
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	defer conn.Close()
	defer context.AfterFunc(lasts, func() { conn.Close() })()
	defer context.AfterFunc(stream.Context(), func() { conn.Close() })()
	if err := stream.Send(&shoalpb.TunnelFrame{}); err != nil {
		return err
	}
	copyBothWays(conn, stream)
	return nil
}

// tunnelStream is either end of a tunnel.
type tunnelStream interface {
	Send(*shoalpb.TunnelFrame) error
	Recv() (*shoalpb.TunnelFrame, error)
}

// copyBothWays copies bytes between a connection and a tunnel until one of them ends. The caller must end both then.
func copyBothWays(conn net.Conn, tunnel tunnelStream) {
	go func() {
		defer conn.Close()
		for {
			f, err := tunnel.Recv()
			if err != nil {
				return
			}
			if _, err := conn.Write(f.Data); err != nil {
				return
			}
		}
	}()
	buffer := make([]byte, maxFrameBytes)
	for {
		n, err := conn.Read(buffer)
		if n > 0 && tunnel.Send(&shoalpb.TunnelFrame{Data: buffer[:n]}) != nil || err != nil { // Send has encoded it
			return
		}
	}
}
