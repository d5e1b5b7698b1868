package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// reconciler moves replicas to where they should be. It runs on the directory's leader and
// makes one move at a time, and another one only while a move copies a backlog or waits for what may never
// come back. It has no state that its successor needs: unfinished moves are recorded in the placements and in the
// groups' configurations.
//
// A move of a shard. Each step begins only when the one before it is done:
//
//	Place{joining, leaving}    the joining node opens an empty replica
//	ADD_NONVOTER joining       it gets the log, or a snapshot and the log
//	ADD_VOTER joining          once it is caught up
//	REMOVE leaving             or DEMOTE first: see retire
//	Place{replicas}            the leaving node deletes its replica
//
// If the leaving replica is down, it is removed just before ADD_VOTER. Otherwise the group would have four voters
// for a moment, and need all three that are up: also the joining one, which it did not need before.
//
// Each step needs a quorum of healthy voters before and after it; other replicas may be down. The
// joining replica is healthy when it gets its vote, and when a healthy one leaves. So a move never reduces
// the number of failures that the group can survive. If the joining process dies, the move is given up, unless it mayResume.
// If the quorum has come to need the leaving replica, that stays, and the next plan decides anew.
//
// A step may be taken too late, after another leader has ended the move: see repairDrift.
type reconciler struct {
	n *Controller
	g routing.Replica
	// up says since when processes have been up, as seen by this leader.
	up Settled
	// spread: an operator wants replicas to be spread now.
	spread bool
	// moveStarted is when the move of each shard was first seen; waiting is the last reason why one had to
	// wait.
	moveStarted map[uint32]time.Time
	waiting     string
	// lastDriftCheck is when a shard was last compared with its placement, and which one it was.
	lastDriftCheck struct {
		at    time.Time
		shard uint32
	}
	// unverified has the servers that gossip has shown but that did not confirm their identity,
	// and when they were asked.
	unverified map[string]time.Time
	// survey has the nodes' answers about their disks, from the time surveyed. A move makes it outdated.
	survey   Survey
	surveyed time.Time
}

func newReconciler(n *Controller, g routing.Replica) *reconciler {
	return &reconciler{n: n, g: g, moveStarted: make(map[uint32]time.Time), unverified: make(map[string]time.Time)}
}

func (r *reconciler) run(ctx context.Context) {
	defer r.n.waiting.Store(nil)
	for ctx.Err() == nil {
		busy, err := r.round(ctx)
		r.recordWaitReason(err)
		every := task.Beat(ReconcileEvery)
		switch {
		case busy && err != nil:
			every = waitEvery
		case busy:
			every = moveEvery
		}
		t := time.NewTimer(every)
		select {
		case <-t.C:
		case <-r.n.rebalance:
			r.spread = true
		case <-ctx.Done():
		}
		t.Stop()
	}
}

// recordWaitReason stores what the reconciler waits for, for Status. It logs the reason when that has
// changed.
func (r *reconciler) recordWaitReason(err error) {
	text := ""
	if err != nil && !errors.Is(err, context.Canceled) {
		text = err.Error()
	}
	if text != r.waiting && text != "" {
		r.n.c.Log.Info("waiting to move replicas", "for", text)
	}
	r.waiting = text
	r.n.waiting.Store(&text)
}

// round makes at most one change to the directory's members and one step with a shard. busy:
// more steps may follow at once. An error says what the reconciler waits for.
func (r *reconciler) round(ctx context.Context) (busy bool, err error) {
	if busy, err = r.reconcileMembers(ctx); err != nil {
		err = fmt.Errorf("directory: %w", err)
	}
	var moving []uint32
	placed := make(map[uint32]directory.Placement)
	settled := r.settledNodes()
	r.g.Read(func(d *routing.Machine) {
		for id := uint32(1); id <= d.Shards(); id++ {
			if p := d.Placed(id); p.Moving() {
				moving, placed[id] = append(moving, id), p
			}
		}
	})
	var copies []directory.Placement
	for _, id := range moving {
		if r.moveStarted[id].IsZero() {
			r.moveStarted[id] = time.Now()
		}
		stuck := r.advanceMove(ctx, id, placed[id])
		if stuck != nil {
			err = errors.Join(err, fmt.Errorf("%s, %s: %w", shoalpb.GroupName(id), moveText(placed[id].Joining, placed[id].Leaving), stuck))
		}
		if errors.Is(stuck, errCatchingUp) && r.hasBacklog(ctx, id) {
			copies = append(copies, placed[id])
		} else if away := (*stalledError)(nil); !errors.As(stuck, &away) {
			return true, err
		}
	}
	if r.repairDrift(ctx) {
		return true, err
	}
	plan, noRoom := r.plan(ctx, settled, placed)
	if len(plan) > 0 {
		plan = slices.DeleteFunc(plan, func(move *shoalpb.Place) bool { return !r.mayOvertake(move, copies) })
		begun, stuck := r.beginMove(ctx, plan)
		return busy || begun || len(moving) > 0, errors.Join(err, stuck)
	}
	r.spread = false
	return busy || len(moving) > 0, errors.Join(err, noRoom)
}

// plan returns the moves that should be made and for which the nodes have disk space. noRoom names a
// needed move that was left out for lack of space.
func (r *reconciler) plan(ctx context.Context, settled []string, moving map[uint32]directory.Placement) (plan []*shoalpb.Place, noRoom error) {
	var nodes []directory.Node
	r.g.Read(func(d *routing.Machine) { nodes = d.Nodes() })
	away := make(map[string]bool)
	for _, n := range nodes {
		away[n.Info.Node] = r.n.isAway(n)
	}
	planWith := func(c directory.Conditions) (plan []*shoalpb.Place) {
		c.Away = func(node string) bool { return away[node] }
		r.g.Read(func(d *routing.Machine) { plan = d.Plan(c) })
		return plan
	}
	adds := func(move *shoalpb.Place) bool { return move.Joining != "" }
	c := directory.Conditions{Settled: func(node string) bool { return r.spread || slices.Contains(settled, node) }}
	if plan = planWith(c); !slices.ContainsFunc(plan, adds) {
		return plan, nil
	}
	if time.Since(r.surveyed) > surveyEvery {
		r.survey, r.surveyed = r.n.survey(ctx), time.Now()
	}
	c.Fits = func(node string, group uint32) bool { return r.survey.fits(node, group, moving) }
	c.Backlog = r.survey.Backlog
	for _, move := range planWith(directory.Conditions{}) {
		if adds(move) && !c.Fits(raftgroup.NodeOf(move.Joining), move.Group) {
			noRoom = fmt.Errorf("%s, %s: it needs %d MiB of disk space beyond the reserve of min-free-bytes",
				shoalpb.GroupName(move.Group), moveText(move.Joining, move.Leaving), r.survey.Size[move.Group]>>20+1)
			break
		}
	}
	return planWith(c), noRoom
}

// stalledError is the error of a move that waits for a replica, or for a majority of them, that may
// never come back. Other shards do not wait for this move.
type stalledError struct{ error }

func (e *stalledError) Unwrap() error { return e.error }

// repairDrift checks that the group of one shard that is not moving has the replicas that the
// directory lists. They differ if a step of a move was taken after the move had ended: the former
// leader of the directory was frozen after it had decided on the step, or the network delayed its
// request. Without a repair, the shard would lack a replica for ever, or have one that no node opens
// and that blocks all moves. repairDrift reports whether it has changed something.
func (r *reconciler) repairDrift(ctx context.Context) (changed bool) {
	if time.Since(r.lastDriftCheck.at) < driftCheckEvery {
		return false
	}
	r.lastDriftCheck.at = time.Now()
	read := func(id uint32) (p directory.Placement) {
		r.g.Read(func(d *routing.Machine) { p = d.Placed(id) })
		return p
	}
	id := r.lastDriftCheck.shard + 1
	before := read(id)
	if before.Version == 0 { // there are no more shards
		r.lastDriftCheck.shard = 0
		return false
	}
	r.lastDriftCheck.shard = id
	if before.Moving() {
		return false
	}
	s, err := r.groupStatus(ctx, id)
	if err == nil {
		err = r.g.Confirm(ctx) // otherwise another leader may have begun a move
	}
	p := read(id)
	if err != nil || p.Version != before.Version {
		return false
	}
	var have []string
	for _, server := range p.Replicas {
		if x, _ := s.Find(server); x.Voter {
			have = append(have, server)
		}
	}
	other := slices.IndexFunc(s.Members, func(x raftgroup.Member) bool { return !slices.Contains(p.Replicas, x.Server) })
	switch {
	case len(have) == 0:
		return false
	case len(have) < len(p.Replicas): // drop the missing ones from the placement; a later plan replaces them
		err = r.proposePlacement(ctx, &shoalpb.Place{Group: id, Version: p.Version, Replicas: have})
	case other >= 0:
		err = r.reconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_REMOVE, s.Members[other].Server)
	default:
		return false
	}
	r.n.c.Log.Warn("a shard's raft members differed from its placement in the directory", "group", shoalpb.GroupName(id), "replicas", p.Replicas, "members", s.Members, "err", err)
	if err == nil {
		r.lastDriftCheck.at, r.lastDriftCheck.shard = time.Time{}, id-1 // check this shard again at once: there may be more differences
	}
	return err == nil
}

// moveText says in an operator's words what happens to a shard: servers are named by their nodes.
func moveText(joining, leaving string) string {
	to, from := raftgroup.NodeOf(joining), raftgroup.NodeOf(leaving)
	switch {
	case joining == "":
		return "leaving " + from
	case leaving == "":
		return "coming to " + to
	case from == to:
		return "moving to the new disk of " + to
	}
	return "moving from " + from + " to " + to
}

// beginMove starts the first move of a plan that is possible now. A shard without a leader keeps its
// placement, because its founders bootstrap it only while it has its first placement.
func (r *reconciler) beginMove(ctx context.Context, plan []*shoalpb.Place) (begun bool, err error) {
	for _, move := range plan {
		if move.Joining == "" && move.Leaving == "" {
			if _, err = r.groupStatus(ctx, move.Group); err != nil {
				err = fmt.Errorf("change the preferred leader of %s: %w", shoalpb.GroupName(move.Group), err)
				continue
			}
		} else {
			var s *raftgroup.GroupStatus
			if s, err = r.groupStatus(ctx, move.Group); err == nil {
				err = s.Quorum()
			}
			if err == nil && move.Joining == "" {
				err = s.QuorumWithout(move.Leaving)
			}
			if err != nil {
				err = fmt.Errorf("%s, %s: %w", shoalpb.GroupName(move.Group), moveText(move.Joining, move.Leaving), err)
				continue
			}
			what := "moving a replica"
			if move.Joining != "" && move.Leaving != "" && r.countUp(move.Leaving) == 0 {
				what = "repairing a shard: rebuilding a replica whose node is down"
			}
			r.n.c.Log.Info(what, "group", shoalpb.GroupName(move.Group), "joining", move.Joining, "leaving", move.Leaving)
			r.surveyed = time.Time{}
		}
		return true, r.proposePlacement(ctx, move)
	}
	return false, err
}

func (r *reconciler) step(ctx context.Context, what string) { r.n.c.Step(ctx, what) }

// proposePlacement proposes a change of placement. It returns no error if the change came too late: the
// next round sees the new placement.
func (r *reconciler) proposePlacement(ctx context.Context, p *shoalpb.Place) error {
	r.step(ctx, "place")
	refused, err := r.g.Commit(ctx, &shoalpb.Proposal{Place: p})
	if refused != "" {
		r.n.c.Log.Info("a change of a shard's replicas was refused", "group", shoalpb.GroupName(p.Group), "reason", refused)
	}
	return err
}

// advanceMove takes the next step in the move of a shard. It returns nil if the step was taken.
func (r *reconciler) advanceMove(ctx context.Context, id uint32, p directory.Placement) error {
	s, err := r.groupStatus(ctx, id)
	if err != nil {
		return &stalledError{err}
	}
	joining, joined := s.Find(p.Joining)
	leaving, remains := s.Find(p.Leaving)
	switch {
	case p.Joining != "" && joining.Voter && !remains:
		return r.endMove(ctx, id, p, p.Finished(), "moved a replica")
	case remains && !leaving.Voter && (p.Joining == "" || joining.Voter):
		return r.retire(ctx, id, p, s)
	case joined && !joining.Voter && r.mayResume(p.Joining) && r.hasBacklog(ctx, id):
		return &stalledError{fmt.Errorf("%s is down; its copy goes on if it is back within %v", raftgroup.NodeOf(p.Joining), resumeTimeout)}
	case p.Joining != "" && (!r.canJoin(p.Joining) || !joining.Voter && r.isFull(p)):
		if joined {
			return r.reconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_REMOVE, p.Joining)
		}
		rest := slices.DeleteFunc(slices.Clone(p.Replicas), func(server string) bool { return server == p.Leaving && !remains })
		return r.endMove(ctx, id, p, rest, "gave up moving a replica: the target node is down, is leaving, or has no disk space")
	case p.Joining != "" && !joining.Voter:
		if err := s.Quorum(); err != nil {
			return &stalledError{err}
		}
		if !joined {
			return r.reconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_ADD_NONVOTER, p.Joining)
		}
		if err := r.checkCaughtUp(id, s, joining); err != nil {
			return err
		}
		if leaving.Voter && r.countUp(p.Leaving) == 0 && canLeaveFirst(s, p.Leaving, p.Joining) {
			return r.retire(ctx, id, p, s)
		}
		return r.reconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_ADD_VOTER, p.Joining)
	case remains:
		return r.removeLeaving(ctx, id, p, s)
	}
	return r.endMove(ctx, id, p, p.Finished(), "moved a replica")
}

// canLeaveFirst reports whether a voter is of no use to the quorum, and its successor is ready for its vote.
func canLeaveFirst(s *raftgroup.GroupStatus, leaving, joining string) bool {
	ill := s.Ill()
	return slices.Contains(ill, leaving) && !slices.Contains(ill, joining) && s.QuorumWithout(leaving) == nil
}

// removeLeaving takes the last step of a move in the group. The joining replica, if there is one, is a
// voter already.
func (r *reconciler) removeLeaving(ctx context.Context, id uint32, p directory.Placement, s *raftgroup.GroupStatus) error {
	if err := s.QuorumWithout(p.Leaving); err != nil {
		if rest := p.Finished(); 2*r.countUp(rest...) <= len(rest) {
			return r.endMove(ctx, id, p, p.Homes(), "a replica stays, because the quorum needs it while others are down")
		}
		return &stalledError{err}
	}
	if joining, joined := s.Find(p.Joining); joined && !slices.Contains(s.Ill(), p.Leaving) {
		if err := r.checkCaughtUp(id, s, joining); err != nil {
			return err
		}
	}
	return r.retire(ctx, id, p, s)
}

// checkCaughtUp returns nil if the joining replica of a shard is alive and caught up.
func (r *reconciler) checkCaughtUp(id uint32, s *raftgroup.GroupStatus, joining raftgroup.Member) error {
	node := raftgroup.NodeOf(joining.Server)
	switch {
	case !slices.Contains(s.Ill(), joining.Server):
		return nil
	case min(joining.Silent, time.Since(r.moveStarted[id])) > joinTimeout:
		return &stalledError{fmt.Errorf("%s does not answer the shard's leader", node)}
	}
	return fmt.Errorf("its replica on %s %w", node, errCatchingUp)
}

// endMove ends the move of a shard with these replicas, and logs what has happened.
func (r *reconciler) endMove(ctx context.Context, id uint32, p directory.Placement, replicas []string, what string) error {
	err := r.proposePlacement(ctx, &shoalpb.Place{Group: id, Version: p.Version, Replicas: replicas})
	if err == nil {
		r.n.c.Log.Info(what, "group", shoalpb.GroupName(id), "replicas", replicas, "took", time.Since(r.moveStarted[id]).Round(time.Millisecond))
		delete(r.moveStarted, id)
	}
	return err
}

// canJoin reports whether a joining server can still get its replica: its process is up with the
// same disk, and the node is not being removed.
func (r *reconciler) canJoin(server string) (ok bool) {
	r.g.Read(func(m *routing.Machine) {
		n, _ := m.Node(raftgroup.NodeOf(server))
		ok = m.IsUp(server) && !n.Leaving
	})
	return ok
}

// isFull reports whether gossip says that the joining node has no disk space for new messages. It
// returns false if the replica moves to a new disk of the same node.
func (r *reconciler) isFull(p directory.Placement) bool {
	node := raftgroup.NodeOf(p.Joining)
	return node != raftgroup.NodeOf(p.Leaving) && slices.ContainsFunc(r.n.c.Heard(), func(m gossip.Member) bool { return m.Low && m.Node == node })
}

// countUp counts the servers that the directory has as up.
func (r *reconciler) countUp(servers ...string) (n int) {
	r.g.Read(func(m *routing.Machine) {
		for _, server := range servers {
			if m.IsUp(server) {
				n++
			}
		}
	})
	return n
}

// settledNodes returns the nodes whose processes have been up for settleTime, as seen by this leader.
func (r *reconciler) settledNodes() (names []string) {
	r.g.Read(func(d *routing.Machine) {
		names = r.up.Among(d.Nodes(), func(directory.Node) bool { return true })
	})
	return names
}

func (r *reconciler) groupStatus(ctx context.Context, id uint32) (*raftgroup.GroupStatus, error) {
	reply, err := r.n.Groups.AskReconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_LOOK, "")
	if err != nil {
		return nil, err
	}
	return raftgroup.GroupStatusOf(reply), nil
}

func (r *reconciler) reconfigure(ctx context.Context, id uint32, what shoalpb.ReconfigureRequest_Change, server string) error {
	r.step(ctx, what.String())
	if err := r.g.Confirm(ctx); err != nil { // this process may have been frozen since it decided on this
		return err
	}
	_, err := r.n.Groups.AskReconfigure(ctx, id, what, server)
	return err
}
