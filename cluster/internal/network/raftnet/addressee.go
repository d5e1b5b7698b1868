package raftnet

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/broker/lockorder"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// Each call names its target node and cluster, and any other node refuses it. An address may belong
// to another node by now, or may have been wrong from the start. Two clusters often have the same
// node names and similar command numbers, so a node would take the other cluster's commands for
// repeats and acknowledge them. After a refusal the connection is closed, and the next address is
// tried. Only Hello may go to a node of any cluster: its answer names the node's cluster.

// targetNodeKey is the metadata key for the name of the intended node, and targetClusterKey the key for
// its cluster. A node that has no cluster yet sends only the name.
const (
	targetNodeKey    = "shoal-node-bin"
	targetClusterKey = "shoal-cluster-bin"
)

// refuseMisaddressed returns an error if a call is for another node than this one, or for a node of another
// cluster.
func refuseMisaddressed(ctx context.Context, method, node string, cluster func() string) error {
	md, _ := metadata.FromIncomingContext(ctx)
	if len(md[targetNodeKey]) > 0 && md[targetNodeKey][0] != node {
		return status.Errorf(codes.NotFound, "this address belongs to node %s, not %s", node, md[targetNodeKey][0])
	}
	if cluster == nil || len(md[targetClusterKey]) == 0 || method == peerpb.Peer_Hello_FullMethodName {
		return nil
	}
	if own, theirs := cluster(), md[targetClusterKey][0]; own != "" && theirs != own {
		return status.Errorf(codes.NotFound, "this address belongs to node %s of ANOTHER CLUSTER, %s, not of %s", node, own, theirs)
	}
	return nil
}

// withTarget adds the target node and its cluster to the metadata of a call.
func (d *dialer) withTarget(ctx context.Context) context.Context {
	ctx = metadata.AppendToOutgoingContext(ctx, targetNodeKey, d.node)
	if of := d.pool.cfg.Cluster; of != nil {
		if cluster := of(); cluster != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, targetClusterKey, cluster)
		}
	}
	return ctx
}

// addresseeOptions make a node's server refuse calls for other nodes.
func addresseeOptions(node string, cluster func() string) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.UnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if err := refuseMisaddressed(ctx, info.FullMethod, node, cluster); err != nil {
				return nil, err
			}
			return handle(ctx, req)
		}),
		grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			if err := refuseMisaddressed(s.Context(), info.FullMethod, node, cluster); err != nil {
				return err
			}
			return handle(srv, s)
		}),
	}
}

func (d *dialer) call(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	lockorder.NoneHeld("a call of another node")
	if longer := d.pool.cfg.Context; longer != nil {
		ctx = longer(ctx)
	}
	by := d.conn.Load()
	return d.closeIfWrongNode(by, invoke(d.withTarget(ctx), method, req, reply, cc, opts...))
}

func (d *dialer) stream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	lockorder.NoneHeld("a call of another node")
	by := d.conn.Load()
	s, err := open(d.withTarget(ctx), desc, cc, method, opts...)
	if err != nil {
		return nil, d.closeIfWrongNode(by, err)
	}
	return &addressedStream{s, d, by}, nil
}

// addressedStream notices when another node refuses a stream.
type addressedStream struct {
	grpc.ClientStream
	dialer *dialer
	conn   *dialledConn
}

func (s *addressedStream) RecvMsg(m any) error {
	return s.dialer.closeIfWrongNode(s.conn, s.ClientStream.RecvMsg(m))
}

// closeIfWrongNode returns the error of a call. If another node has answered, it also closes the
// connection. by is the connection that existed before the call. If the call used a newer
// one, that is kept, and the next call will notice.
func (d *dialer) closeIfWrongNode(by *dialledConn, err error) error {
	if err != nil && by != nil && status.Code(err) == codes.NotFound && d.conn.CompareAndSwap(by, nil) {
		d.pool.cfg.Log.Info("another node answers at this address", "peer", d.node, "addr", d.lastAddress(), "err", err)
		by.Close()
	}
	return err
}
