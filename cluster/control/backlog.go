package control

import (
	"context"
	"errors"
	"slices"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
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
	var n directory.Node
	r.g.Read(func(m *routing.Machine) { n, _ = m.Node(raftgroup.NodeOf(server)) })
	return server == n.Info.GetNode()+"/"+n.Info.GetDisk() && !n.Up && !n.Leaving && !n.Drained && !r.n.isAway(n) && r.n.DownFor(n) < resumeTimeout
}
