package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
)

// /readyz, operators and refused clients are told why a node has no lease, in words that do not come from
// gRPC.
func TestNoLeaseInPlainWords(t *testing.T) {
	dead := status.Error(codes.Unavailable, `connection error: desc = "transport: Error while dialing: dial node b at 10.0.0.2:7947: connect: connection refused"`)
	for _, c := range []struct {
		err  error
		want string
	}{
		{dead, "it does not answer"},
		{fmt.Errorf("receive: %w", status.FromContextError(context.Canceled).Err()), "it does not answer"},
		{errors.New("the group has no leader that this node knows of"), "the directory: the group has no leader that this node knows of"},
		{status.Error(codes.Internal, "broken"), "the directory: broken"},
	} {
		a := &leaseStream{lease: &routing.Lease{}}
		a.Left(c.err)
		if got := a.lease.Why(); got != c.want || strings.Contains(got, "rpc error") {
			t.Errorf("after %v: %q, want %q", c.err, got, c.want)
		}
	}
}
