package cluster

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/replication/timekeeper"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// banCheckInterval is how often the directory's leader checks whether a ban has ended.
const banCheckInterval = 300 * time.Millisecond

// leadDirectory starts the work of the directory's leader: that of the controller, and the clock by which
// bans end. It is used as raftgroup.Config.Lead.
func (n *Node) leadDirectory(ctx context.Context, replica *raftgroup.Replica, term uint64) (wait func()) {
	g := routing.Replica{Replica: replica}
	isOld := hasOldVersion(g)
	if isOld && !n.awaitUpgradedMajority(ctx, g) {
		return func() {}
	}
	read := func() (s timekeeper.State, next uint64) {
		g.Read(func(d *routing.Machine) { s.ClockMs, s.Anchor, next = d.Time() })
		s.Timed, s.Off = next != 0, next == 0
		return s, next
	}
	keeper := &timekeeper.Keeper{Replica: replica, Clocks: n.clocks, State: func() timekeeper.State {
		s, _ := read()
		return s
	}}
	keeper.Begin(ctx) // before any other entry, or the downtime would not count
	if isOld && !raiseOldVersion(ctx, g) {
		return func() {}
	}
	tasks := task.NewSet(ctx)
	tasks.Run(keeper.Run)
	tasks.Run(func(ctx context.Context) {
		task.Every(ctx, banCheckInterval, func() {
			if _, next := read(); next != 0 && next <= g.Clock().Now() {
				_, _ = g.Commit(ctx, &shoalpb.Proposal{Tick: &shoalpb.Tick{}}) // after an error the next check tries again
			}
		})
	})
	controlled := n.control.Lead(ctx, replica, term)
	return func() {
		controlled()
		tasks.Wait()
	}
}

// BanLeft returns the remaining time of a temporary ban from OperatorBans. over is true if the ban has ended, although
// it is still in the list.
func (n *Node) BanLeft(b *shoalpb.Ban) (left time.Duration, over bool) {
	if b.EndsMs == 0 {
		left = time.Duration(int64(b.UntilMs-n.clocks.Wall())) * time.Millisecond
		return left, left <= 0
	}
	var now uint64
	if g := n.replicas.Get(0); g != nil {
		now = g.Clock().Now()
	}
	return time.Duration(b.EndsMs-min(now, b.EndsMs)) * time.Millisecond, false
}
