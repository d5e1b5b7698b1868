package leader

import (
	"context"
	"maps"
	"math"

	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// updateHistoryBudget gives the shard's histories what the tails of all shards leave. The budgets of tails ignore
// histories, so these give way as a backlog grows.
func (l *Lead) updateHistoryBudget(ctx context.Context) {
	var usage shard.HistoryUsage
	l.shard.replica.Read(func(m *Machine) { usage = m.HistoryUsage() })
	if len(usage.Spools) == 0 {
		return
	}
	group, allowed := l.shard.replica.ID(), uint64(math.MaxUint64)
	for d := range maps.Values(l.disks.ofReplicas(ctx, group, diskMaxAge)) {
		allowed = min(allowed, historyShare(group, d.DiskSpace))
	}
	if allowed == math.MaxUint64 {
		return
	}
	if want := nextHistoryBudget(Space(l.shard.replica).Histories, allowed, usage.Budget); want != 0 {
		_ = l.shard.commit(ctx, &shoalpb.Proposal{HistoryBudget: &shoalpb.HistoryBudget{Bytes: want}}) // the next round decides again
	}
}

// historyShare returns how many bytes of files the histories of a shard may have on a disk. An eighth stays free, into
// which tails grow until the next round.
func historyShare(group uint32, d *shoalpb.DiskSpace) uint64 {
	room := d.HistoryCapacity - d.HistoryCapacity/8
	var others []uint64
	for _, s := range d.Shards {
		if room = quota.Free(room, compressed(s)); s.Group != group && s.Histories.GetUsed() > 0 {
			others = append(others, compressed(s.Histories))
		}
	}
	return fairShare(room, others)
}

// nextHistoryBudget returns the budget to propose, or 0 to keep the present one. own may be nil.
func nextHistoryBudget(own *shoalpb.HistorySpace, allowed, present uint64) uint64 {
	want := max(recordsThatFit(own, allowed), 1)
	low, high := min(want, present), max(want, present)
	if present != 0 && high-low <= max(quota.Free(low, own.GetUsed())/2, allowed/64) {
		return 0
	}
	return want
}
