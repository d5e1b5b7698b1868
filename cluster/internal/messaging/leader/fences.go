package leader

import (
	"context"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// runFences copies the directory's fences into the shard. It proposes those that the shard lacks, after an
// election and whenever this node's copy of the directory gets a new one.
func (l *Lead) runFences(ctx context.Context) {
	for {
		select {
		case <-l.fenceGrew:
		case <-ctx.Done():
			return
		}
		for l.shard.lacksFences() && ctx.Err() == nil {
			if err := l.proposeFence(ctx); err != nil {
				task.Pause(ctx, peers.RetryDelay)
			}
		}
	}
}

func (l *Lead) proposeFence(ctx context.Context) error {
	fence := &shoalpb.Fence{}
	var have uint64
	var knows bool
	l.shard.replica.Read(func(m *Machine) { have, knows = m.FenceNumber(), m.KnowsSlots() })
	l.shard.view.Read(func(d *routing.Machine) {
		fence.Number, fence.Nodes = d.FenceNumber(), d.FencesSince(have)
		if transfers, now := d.Transfers(); transfers > 0 || knows { // a recovered directory may be older than the shard
			fence.Slots, fence.Paused, fence.Moves = d.SlotsOf(l.shard.replica.ID()), now.GetNumber(), d.Moves()
		}
	})
	fence.Sent = l.outboxes.sentToFenced()
	return l.shard.commit(ctx, &shoalpb.Proposal{Fence: fence})
}
