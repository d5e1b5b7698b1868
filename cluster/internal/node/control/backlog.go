package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the rules for moves that copy the files of long queues.

// errCatchingUp is the error of a move whose joining replica answers, but lacks data.
var errCatchingUp = errors.New("is catching up")

// hasBacklog reports whether a shard had such files at the last survey.
func (r *reconciler) hasBacklog(ctx context.Context, id uint32) bool {
	if r.survey.Size == nil { // another leader has begun the move
		r.survey = r.n.survey(ctx)
	}
	return r.survey.Backlog[id] > 0
}

// mayOvertake reports whether a move may begin while other shards copy their backlogs: if it is short,
// or the only repair.
func (r *reconciler) mayOvertake(move *shoalpb.Place, copies []directory.Placement) bool {
	if len(copies) == 0 || move.Joining == "" || r.survey.Backlog[move.Group] == 0 {
		return true
	}
	repairs := func(leaving string) bool { return leaving == "" || r.countUp(leaving) == 0 }
	return repairs(move.Leaving) && !slices.ContainsFunc(copies, func(p directory.Placement) bool { return repairs(p.Leaving) })
}

// mayResume reports whether a joining server is down, but is expected back with its disk.
func (r *reconciler) mayResume(server string) bool {
	n, sameDisk := r.nodeOfServer(server)
	return sameDisk && !n.Up && !n.Leaving && !n.Drained && !r.n.isAway(n) && r.n.DownFor(n) < resumeTimeout
}

func (r *reconciler) nodeOfServer(server string) (n directory.Node, sameDisk bool) {
	r.g.Read(func(m *routing.Machine) { n, _ = m.Node(raftgroup.NodeOf(server)) })
	return n, server == n.Info.GetNode()+"/"+n.Info.GetDisk()
}

// retire removes the leaving replica from its group, after which its node deletes it. While it may have the last
// intact copy of a file, it only loses its vote.
func (r *reconciler) retire(ctx context.Context, id uint32, p directory.Placement, s *raftgroup.GroupStatus) error {
	leaving, _ := s.Find(p.Leaving)
	switch {
	case leaving.Voter && !r.hasBacklog(ctx, id), !r.mayWaitForLeaving(p), !r.othersLackFiles(ctx, id, p.Leaving):
		return r.reconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_REMOVE, p.Leaving)
	case leaving.Voter:
		return r.reconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_DEMOTE, p.Leaving)
	}
	return &stalledError{fmt.Errorf("%s may have the last intact copy of a backlog file; if it is down, start or remove it", raftgroup.NodeOf(p.Leaving))}
}

// mayWaitForLeaving reports whether the leaving replica may answer again, and the shard needs no other repair.
func (r *reconciler) mayWaitForLeaving(p directory.Placement) bool {
	return !slices.ContainsFunc(p.Homes(), func(server string) bool {
		n, sameDisk := r.nodeOfServer(server)
		return !sameDisk || !n.Up && (n.Leaving || server != p.Leaving && r.n.isAway(n))
	})
}

// othersLackFiles reports whether a replica other than server waits for a file, or no replica has answered. Only
// a new survey can deny it.
func (r *reconciler) othersLackFiles(ctx context.Context, id uint32, server string) bool {
	lack := func() bool {
		size, asked := r.survey.Size[id]
		return asked && size == 0 || slices.ContainsFunc(r.survey.Damaged[id], func(node string) bool { return node != raftgroup.NodeOf(server) })
	}
	if !lack() || time.Since(r.surveyed) > surveyEvery {
		r.survey, r.surveyed = r.n.survey(ctx), time.Now()
	}
	return lack()
}
