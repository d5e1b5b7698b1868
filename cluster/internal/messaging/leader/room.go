package leader

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// runRoom proposes the quotas and evictions that package capacity plans for the shard's disks.
func (l *Lead) runRoom(ctx context.Context) {
	var planner capacity.Planner
	for l.shard.config.DiskSpace != nil && ctx.Err() == nil {
		changed, every := l.shard.view.Changed.Next(), budgetIdleInterval
		l.emptyCache(ctx)
		known, again := l.updateRoom(ctx, &planner)
		if again {
			continue
		} else if planner.IsTight() {
			every = budgetBusyInterval
		}
		if known { // the first budget must not wait
			changed = nil
		}
		select {
		case <-changed:
		case <-l.diskBudgetLow:
			l.pinsDue.Set()
		case <-task.NextBeat(every):
		case <-ctx.Done():
		}
	}
}

// emptyCache purges the shard's cache of bodies while a disk lacks space. The quotas do not see to that: they follow the free
// space only after minutes, and a low disk is not measured for them at all.
func (l *Lead) emptyCache(ctx context.Context) {
	if lacks := l.shard.config.LacksSpace; lacks == nil || !lacks(l.shard.replica.ID()) {
		return
	}
	var purge *shoalpb.Room
	l.shard.replica.Read(func(m *Machine) {
		if quotas := m.RoomUsage().Limits; quotas != nil && m.HasIdleBodies() {
			purge = proto.CloneOf(quotas)
		}
	})
	if purge != nil {
		purge.Purge = true
		_ = l.shard.commit(ctx, &shoalpb.Proposal{Room: purge}) // the next round tries again
	}
}

// updateRoom does one round. known is false if no replica's disk is known. again says that the next round must not wait.
func (l *Lead) updateRoom(ctx context.Context, planner *capacity.Planner) (known, again bool) {
	poll := roomPoller{ctx, l}
	plan := planner.Next(poll)
	if plan == nil {
		return false, false
	}
	if l.diskOutlook.Store(plan.Outlook); planner.IsTight() {
		l.pinsDue.Set()
	}
	if !plan.IsDue || l.shard.commit(ctx, &shoalpb.Proposal{Room: plan.Room}) != nil { // the next round decides again
		return true, false
	}
	return true, plan.HasFreed(poll.Shard())
}

// roomPoller is the capacity.Poller of one round.
type roomPoller struct {
	ctx  context.Context
	lead *Lead
}

func (p roomPoller) Shard() (s capacity.Shard) {
	g := p.lead.shard.replica
	g.Read(func(m *Machine) {
		usage := m.RoomUsage()
		s.Quotas, s.Stored = usage.Limits, usage.Used
	})
	s.Space = Space(g)
	return s
}

func (p roomPoller) Disks(isIdle bool) map[string]capacity.Disk {
	return p.lead.disks.ofReplicas(p.ctx, p.lead.shard.replica.ID(), isIdle)
}

func (p roomPoller) Own() *capacity.Report { return p.lead.reporter.report(true) }

func (p roomPoller) Others(groups []uint32, isFresh bool) map[uint32]capacity.Answer {
	if isFresh {
		return p.lead.others.of(p.ctx, groups, 0)
	}
	return p.lead.others.of(p.ctx, groups, usageMaxAge)
}
