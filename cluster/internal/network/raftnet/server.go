package raftnet

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/keepalive"
)

// ServerOptions returns the options for the gRPC server of a Mux and of the callers' own
// services: Codec, windows, message sizes and keep-alive. The server refuses calls for
// other nodes and, if cluster is not nil, for nodes of other clusters than the one that it returns.
// Without credentials anybody may connect.
func ServerOptions(node string, cluster func() string, c credentials.TransportCredentials) []grpc.ServerOption {
	opts := append(addresseeOptions(node, cluster),
		grpc.ForceServerCodecV2(Codec),
		experimental.BufferPool(messageBuffers),
		grpc.InitialWindowSize(streamWindowBytes),
		grpc.InitialConnWindowSize(connWindowBytes),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.MaxRecvMsgSize(maxMessageBytes),
		grpc.MaxSendMsgSize(maxMessageBytes),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: serverPingEvery, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingEvery / 2, PermitWithoutStream: true}),
	)
	if c != nil {
		opts = append(opts, grpc.Creds(c))
	}
	return opts
}
