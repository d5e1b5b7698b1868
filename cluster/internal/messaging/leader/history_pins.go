package leader

import (
	"context"
	"slices"

	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// runPins keeps shortages from evicting what readers have not read of the shard's histories. It looks often only while
// the shard grows, or a disk is tight.
func (l *Lead) runPins(ctx context.Context) {
	for {
		select {
		case <-l.pinsDue:
		case <-task.NextBeat(forecastInterval):
		case <-ctx.Done():
			return
		}
		var isDue bool
		l.shard.replica.Read(func(m *Machine) { isDue = len(m.Histories().Usage().Spools) > 0 && m.Loading().Backup == "" })
		if isDue {
			l.updatePins(ctx)
			task.Pause(ctx, task.Grid)
		}
	}
}

// updatePins asks all shards about their readers, and proposes the pins if they have moved.
func (l *Lead) updatePins(ctx context.Context) {
	asking, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	byShard := make([][]*shoalpb.HistoryPin, l.shard.view.Shards())
	err := task.Parallel(len(byShard), func(i int) error {
		reply, err := l.leads.AskHistory(asking, &shoalpb.HistoryRequest{Group: uint32(i + 1), Pins: true})
		byShard[i] = reply.GetPins()
		return err
	})
	isComplete := err == nil && len(byShard) == l.shard.view.Shards()
	var next *shoalpb.HistoryPins
	l.shard.replica.Read(func(m *Machine) {
		next = m.Histories().NextPins(slices.Concat(byShard...), isComplete, max(l.shard.replica.Clock().Now(), m.Clock()))
	})
	if next != nil && l.shard.commit(ctx, &shoalpb.Proposal{HistoryPins: next}) == nil { // the next round tries again
		l.diskBudgetLow.Set()
	}
}
