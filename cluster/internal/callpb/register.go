// Package callpb has the calls between nodes that are newer than release 0.3.0. Other modules may implement
// peerpb.PeerClient, so that interface must not gain a method. Those of this package may.
//
// On the wire both packages are one gRPC service, with the same connections, authentication and codec. A node of
// an older release answers a call that it lacks with codes.Unimplemented.
//
// Call a group's leader with peers.AskLeaderWith and NewPeerClient, and any node through Peers.Conn. "make proto"
// generates the code of calls.proto. History is in peerpb too, because release 0.4.0 has it there.
package callpb

import (
	"slices"

	"google.golang.org/grpc"

	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// Server answers the calls of both packages.
type Server interface {
	peerpb.PeerServer
	PeerServer
}

// Register makes s answer all calls. Use it in place of each package's RegisterPeerServer, because gRPC takes a
// service's name only once.
func Register(r grpc.ServiceRegistrar, s Server) {
	service := peerpb.Peer_ServiceDesc
	service.Methods = slices.Concat(service.Methods, Peer_ServiceDesc.Methods)
	service.Streams = slices.Concat(service.Streams, Peer_ServiceDesc.Streams)
	r.RegisterService(&service, s)
}
