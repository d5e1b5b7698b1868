package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// reconciler moves replicas to where they should be. It runs on the directory's leader and
// makes one move at a time, and another one only while a move waits for what may never come back. It
// has no state that its successor needs: unfinished moves are recorded in the placements and in the
// groups' configurations.
//
// A move of a shard. Each step begins only when the one before it is done:
//
//	Place{joining, leaving}    the joining node opens an empty replica
//	ADD_NONVOTER joining       it gets the log, or a snapshot and the log
//	ADD_VOTER joining          once it is caught up
//	REMOVE leaving
//	Place{replicas}            the leaving node deletes its replica
//
// No move begins, and no step is taken, while another replica of the group is down or behind.
// So a move never reduces the number of failures that the group can survive. If the joining
// process dies, the move is given up. If another replica is down and has to leave as well, it
// leaves first, because the group would wait for it for ever.
//
// A step may be taken too late, after another leader has ended the move: see compare.
type reconciler struct {
	n *Controller
	g routing.Replica
	// up says since when processes have been up, as seen by this leader.
	up Settled
	// spread: an operator wants replicas to be spread now.
	spread bool
	// began is when the move of each shard was first seen; waiting is the last reason why one had to
	// wait.
	began   map[uint32]time.Time
	waiting string
	// compared is when a shard was last compared with its placement, and which one it was.
	compared struct {
		at    time.Time
		shard uint32
	}
	// unproved has the servers that gossip has shown but that did not confirm their identity,
	// and when they were asked.
	unproved map[string]time.Time
	// down says since when nodes have been down, as seen by this leader.
	down map[string]time.Time
}

func newReconciler(n *Controller, g routing.Replica) *reconciler {
	return &reconciler{n: n, g: g, began: make(map[uint32]time.Time), unproved: make(map[string]time.Time)}
}

func (r *reconciler) run(ctx context.Context) {
	defer r.n.waiting.Store(nil)
	for ctx.Err() == nil {
		busy, err := r.round(ctx)
		r.wait(err)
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

// wait stores what the reconciler waits for, for Status. It logs it when it has changed.
func (r *reconciler) wait(err error) {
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
	if busy, err = r.members(ctx); err != nil {
		err = fmt.Errorf("directory: %w", err)
	}
	var moving []uint32
	placed := make(map[uint32]directory.Placement)
	var plan []*shoalpb.Place
	settled := r.settled()
	r.g.Read(func(d *routing.Machine) {
		for id := uint32(1); id <= d.Shards(); id++ {
			if p := d.Placed(id); p.Moving() {
				moving, placed[id] = append(moving, id), p
			}
		}
		plan = d.Plan(func(node string) bool { return r.spread || slices.Contains(settled, node) })
	})
	for _, id := range moving {
		if r.began[id].IsZero() {
			r.began[id] = time.Now()
		}
		stuck := r.advance(ctx, id, placed[id])
		if stuck != nil {
			err = errors.Join(err, fmt.Errorf("%s, %s: %w", raftgroup.Name(id), moveText(placed[id].Joining, placed[id].Leaving), stuck))
		}
		if away := (*awayError)(nil); !errors.As(stuck, &away) {
			return true, err
		}
	}
	if r.compare(ctx) {
		return true, err
	}
	if len(plan) > 0 {
		begun, stuck := r.begin(ctx, plan)
		return busy || begun || len(moving) > 0, errors.Join(err, stuck)
	}
	r.spread = false
	return busy || len(moving) > 0, err
}

// awayError is the error of a move that waits for a replica, or for a majority of them, that may never come
// back. Other shards do not wait for it.
type awayError struct{ error }

func (e *awayError) Unwrap() error { return e.error }

// compare looks at one shard that does not move. Its group must have the replicas that the directory says. It has
// others if a step of a move was taken after the move had ended: the former leader of the directory was frozen when it
// had decided on the step, or the network had kept its request. Then the shard would have a replica less than it should
// for ever, or one that nobody opens and all moves wait for. compare reports whether it has changed something.
func (r *reconciler) compare(ctx context.Context) (changed bool) {
	if time.Since(r.compared.at) < compareEvery {
		return false
	}
	r.compared.at = time.Now()
	read := func(id uint32) (p directory.Placement) {
		r.g.Read(func(d *routing.Machine) { p = d.Placed(id) })
		return p
	}
	id := r.compared.shard + 1
	before := read(id)
	if before.Version == 0 { // there are no more shards
		r.compared.shard = 0
		return false
	}
	r.compared.shard = id
	if before.Moving() {
		return false
	}
	s, err := r.look(ctx, id)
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
	case len(have) < len(p.Replicas): // it gets another replica, as any shard that lacks one
		err = r.place(ctx, &shoalpb.Place{Group: id, Version: p.Version, Replicas: have})
	case other >= 0:
		err = r.change(ctx, id, shoalpb.ReconfigureRequest_CHANGE_REMOVE, s.Members[other].Server)
	default:
		return false
	}
	r.n.c.Log.Warn("a shard did not have the replicas that the directory says", "group", raftgroup.Name(id), "replicas", p.Replicas, "members", s.Members, "err", err)
	if err == nil {
		r.compared.at, r.compared.shard = time.Time{}, id-1 // there may be more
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

// begin starts the first move of a plan that is possible now. A shard without a leader keeps its placement: its
// founders create it only while it has the first one.
func (r *reconciler) begin(ctx context.Context, plan []*shoalpb.Place) (begun bool, err error) {
	for _, move := range plan {
		if move.Joining == "" && move.Leaving == "" {
			if _, err = r.look(ctx, move.Group); err != nil {
				err = fmt.Errorf("%s, another preferred leader: %w", raftgroup.Name(move.Group), err)
				continue
			}
		} else {
			var s *raftgroup.GroupStatus
			if s, err = r.look(ctx, move.Group); err == nil {
				err = healthyBut(s, move.Leaving)
			}
			if err != nil {
				err = fmt.Errorf("%s, %s: %w", raftgroup.Name(move.Group), moveText(move.Joining, move.Leaving), err)
				continue
			}
			r.n.c.Log.Info("moving a replica", "group", raftgroup.Name(move.Group), "joining", move.Joining, "leaving", move.Leaving)
		}
		return true, r.place(ctx, move)
	}
	return false, err
}

// healthyBut returns nil if all replicas except servers are alive and caught up.
func healthyBut(s *raftgroup.GroupStatus, servers ...string) error {
	if ill := s.Ill(servers...); len(ill) > 0 {
		for i, server := range ill {
			ill[i] = raftgroup.NodeOf(server)
		}
		return fmt.Errorf("its replica on %s must be up and have caught up first", strings.Join(ill, " and on "))
	}
	return nil
}

// othersWell returns nil if all replicas of a shard that moves are alive and caught up, except the leaving one.
func othersWell(s *raftgroup.GroupStatus, p directory.Placement) error {
	err := healthyBut(s, p.Leaving)
	if len(s.Ill(p.Leaving, p.Joining)) > 0 { // not only the joining one, which is still getting the state
		return &awayError{err}
	}
	return err
}

func (r *reconciler) step(ctx context.Context, what string) { r.n.c.Step(ctx, what) }

// place proposes a change of placement. It returns no error if the change came too late: the
// next round sees the new placement.
func (r *reconciler) place(ctx context.Context, p *shoalpb.Place) error {
	r.step(ctx, "place")
	refused, err := r.g.Commit(ctx, &shoalpb.Proposal{Place: p})
	if refused != "" {
		r.n.c.Log.Info("a change of a shard's replicas was refused", "group", raftgroup.Name(p.Group), "reason", refused)
	}
	return err
}

// advance takes the next step in the move of a shard. It returns nil if the step was taken.
func (r *reconciler) advance(ctx context.Context, id uint32, p directory.Placement) error {
	s, err := r.look(ctx, id)
	if err != nil {
		return &awayError{err}
	}
	joining, joined := s.Find(p.Joining)
	_, remains := s.Find(p.Leaving)
	abandoned := r.abandoned(p)
	end := func(replicas []string) error {
		err := r.place(ctx, &shoalpb.Place{Group: id, Version: p.Version, Replicas: replicas})
		if err == nil {
			what := "moved a replica"
			if !slices.Equal(replicas, p.Finished()) {
				what = "gave up moving a replica: the joining node is down or leaves"
			}
			r.n.c.Log.Info(what, "group", raftgroup.Name(id), "replicas", replicas, "took", time.Since(r.began[id]).Round(time.Millisecond))
			delete(r.began, id)
		}
		return err
	}
	switch {
	case p.Joining != "" && joining.Voter && !remains:
		return end(p.Finished())
	case p.Joining != "" && !r.alive(p.Joining):
		if joined {
			return r.change(ctx, id, shoalpb.ReconfigureRequest_CHANGE_REMOVE, p.Joining)
		}
		return end(p.Replicas)
	case remains && abandoned != "":
		return r.place(ctx, p.Move(id, p.Joining, abandoned))
	case p.Joining != "" && !joined:
		if err := othersWell(s, p); err != nil {
			return err
		}
		return r.change(ctx, id, shoalpb.ReconfigureRequest_CHANGE_ADD_NONVOTER, p.Joining)
	case p.Joining != "" && !joining.Voter:
		if err := othersWell(s, p); err != nil {
			return err
		}
		return r.change(ctx, id, shoalpb.ReconfigureRequest_CHANGE_ADD_VOTER, p.Joining)
	case remains:
		if err := othersWell(s, p); err != nil {
			return err
		}
		return r.change(ctx, id, shoalpb.ReconfigureRequest_CHANGE_REMOVE, p.Leaving)
	}
	return end(p.Finished())
}

// alive reports whether a joining server can still get its replica: its process is up with the
// same disk, and the node is not being removed.
func (r *reconciler) alive(server string) (ok bool) {
	r.g.Read(func(m *routing.Machine) {
		n, known := m.Node(raftgroup.NodeOf(server))
		ok = known && n.Up && !n.Leaving && n.Info.Node+"/"+n.Info.Disk == server
	})
	return ok
}

// abandoned returns a replica that has to leave before the one that is leaving now, "" if there is none.
func (r *reconciler) abandoned(p directory.Placement) (server string) {
	r.g.Read(func(m *routing.Machine) {
		if i := slices.IndexFunc(p.Replicas, m.IsAbandoned); i >= 0 && !m.IsAbandoned(p.Leaving) {
			server = p.Replicas[i]
		}
	})
	return server
}

// settled are the nodes whose processes have been up for settleTime, as seen by this leader.
func (r *reconciler) settled() (names []string) {
	r.g.Read(func(d *routing.Machine) {
		names = r.up.Among(d.Nodes(), func(directory.Node) bool { return true })
	})
	return names
}

func (r *reconciler) look(ctx context.Context, id uint32) (*raftgroup.GroupStatus, error) {
	reply, err := r.n.Groups.AskReconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_LOOK, "")
	if err != nil {
		return nil, err
	}
	return raftgroup.GroupStatusOf(reply), nil
}

func (r *reconciler) change(ctx context.Context, id uint32, what shoalpb.ReconfigureRequest_Change, server string) error {
	r.step(ctx, what.String())
	if err := r.g.Confirm(ctx); err != nil { // this process may have been frozen since it decided on this
		return err
	}
	_, err := r.n.Groups.AskReconfigure(ctx, id, what, server)
	return err
}
