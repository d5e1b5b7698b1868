package leader

import (
	"context"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/presence"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// announcer publishes which clients have connected or disconnected, to the subscribers of these events.
type announcer struct {
	shard         *ledShard
	statusChanged task.Signal
	// begun counts the announcements whose subscribers were looked up, including one that is under
	// way. decided is the value of begun up to which their outcome is known. New subscriptions wait
	// for that: see Lead.awaitRetainedSettled.
	begun, decided atomic.Uint64
}

// runAnnounce announces changes of clients' statuses in the order in which they happened. Each
// Announce costs a commit, so a change may wait until some others have come.
func (a *announcer) runAnnounce(ctx context.Context) {
	idleDelay := announceIdleDelay
	if a.shard.config.StatusDetails {
		idleDelay = announceDetailsDelay
	}
	for {
		select {
		case <-a.statusChanged:
		case <-ctx.Done():
			return
		}
		for a.announce(ctx) {
			task.Pause(ctx, announceBusyDelay)
		}
		task.Pause(ctx, idleDelay)
	}
}

// announce proposes the oldest changes, and reports whether there is more to do. A proposal whose outcome is unknown
// loses nothing, because the shard applies each change once. But it may still be committed later, without a subscription
// that was made meanwhile. So another proposal has to follow and decide it, even if no change is left.
func (a *announcer) announce(ctx context.Context) (more bool) {
	var list []*shoalpb.ClientStatus
	p, full := &shoalpb.Announce{Details: a.shard.config.StatusDetails}, false
	a.shard.replica.Read(func(m *Machine) {
		p.First, list = m.Statuses(announceBatch)
		full = m.HasFullOutbox()
	})
	unknown := a.decided.Load() < a.begun.Load()
	if ctx.Err() != nil || len(list) == 0 && !unknown {
		return false
	}
	if full {
		return true
	}
	begun, left := a.begun.Add(1), 0
	if a.shard.view.Certain(func() { p.Runs, left = a.findTargets(list) }) {
		_, err := a.shard.replica.CommitPaced(ctx, &shoalpb.Proposal{Announce: p})
		unknown = err != nil
	} else {
		left = len(list)
	}
	if !unknown {
		a.decided.Store(begun)
	}
	return unknown || left > 0 || len(list) == announceBatch
}

// findTargets returns the targets of each change in list. left is how many changes have to wait for the next
// round, so that subscribers do not get too many messages at once.
func (a *announcer) findTargets(list []*shoalpb.ClientStatus) (runs []*shoalpb.AnnounceRun, left int) {
	subscribed := false
	a.shard.view.Read(func(d *routing.Machine) { subscribed = d.HasRoutes("$SYS") || d.HasRoutes(topic.TenantLevel) })
	if !subscribed {
		return []*shoalpb.AnnounceRun{{Count: uint32(len(list))}}, 0
	}
	heard := min(len(list), announceBatchSubscribed)
	for _, s := range list[:heard] {
		m := presence.Message(s)
		t := a.shard.view.Picked(a.shard.view.Routes.Match(m.Topic), m)
		runs = append(runs, &shoalpb.AnnounceRun{Count: 1, Targets: targetsOf(t), Picks: routing.TargetPicks(t)})
	}
	return runs, len(list) - heard
}
