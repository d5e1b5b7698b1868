package control

import (
	"context"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// localLease is the lease stream of the directory's leader to itself.
type localLease struct {
	n      *Controller
	ctx    context.Context
	stream *leaseStream
}

func (l *localLease) Send(r *shoalpb.LeaseRequest) error {
	s := l.n.leases.Load()
	if s == nil {
		return raftgroup.ErrNotLeader
	}
	s.handleRequest(r, l.stream)
	return nil
}

// Close implements streamloop.Pipe.
func (l *localLease) Close() {
	if s := l.n.leases.Load(); s != nil {
		s.removeStream(l.stream)
	}
}

func (l *localLease) Recv() (*shoalpb.LeaseReply, error) {
	s := l.n.leases.Load()
	if s == nil {
		return nil, raftgroup.ErrNotLeader
	}
	select {
	case r := <-l.stream.replies:
		return r, nil
	case <-s.done:
		return nil, raftgroup.ErrNotLeader
	case <-l.ctx.Done():
		return nil, l.ctx.Err()
	}
}

// LeasePipe carries requests to the directory's leader, and its replies back.
type LeasePipe = streamloop.Pipe[*shoalpb.LeaseRequest, *shoalpb.LeaseReply]
