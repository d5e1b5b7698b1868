//test:package serial

package callpb

import (
	"slices"
	"testing"

	"google.golang.org/grpc"

	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// TestRegister: one server has the calls of both packages, under the names that their clients use.
func TestRegister(t *testing.T) {
	server := grpc.NewServer()
	defer server.Stop()
	Register(server, struct{ Server }{})
	for _, service := range []grpc.ServiceDesc{peerpb.Peer_ServiceDesc, Peer_ServiceDesc} {
		var want []grpc.MethodInfo
		for _, m := range service.Methods {
			want = append(want, grpc.MethodInfo{Name: m.MethodName})
		}
		for _, s := range service.Streams {
			want = append(want, grpc.MethodInfo{Name: s.StreamName, IsClientStream: s.ClientStreams, IsServerStream: s.ServerStreams})
		}
		for _, call := range want {
			if !slices.Contains(server.GetServiceInfo()[service.ServiceName].Methods, call) {
				t.Errorf("%s/%s of %s is not served", service.ServiceName, call.Name, service.Metadata)
			}
		}
	}
}
