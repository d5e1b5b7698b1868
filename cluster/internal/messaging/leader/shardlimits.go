package leader

import (
	"context"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/state/feature"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
)

// runLimits proposes this node's limits if the shard has different ones. It leaves out limits that some nodes do not
// understand. Only a leader changes the limits. Once all nodes understand all limits, these change only with the shard's
// slots or with the configuration, so runLimits need not wake for every entry of the directory.
func (l *Lead) runLimits(ctx context.Context) {
	for ctx.Err() == nil {
		changed, moved := l.shard.view.Changed.Next(), l.shard.view.Fences.Next()
		var reconfigured <-chan struct{}
		if l.shard.config.LimitsChanged != nil {
			reconfigured = l.shard.config.LimitsChanged.Next()
		}
		format := l.shard.view.Format()
		var have shard.Limits
		l.shard.replica.Read(func(m *Machine) { have = m.Limits() })
		want := l.shard.config.Limits(l.shard.replica.ID(), format)
		if feature.Of(format).ReplicatedLimits && have != want {
			if l.shard.commit(ctx, want.Proposal()) != nil {
				task.Pause(ctx, peers.RetryDelay)
				continue
			}
			l.shard.replica.Log().Info("updated the shard's limits from this node's configuration")
			l.shard.replica.Log().Debug("limits of the shard", "now", want, "before", have)
			continue
		}
		if feature.Of(format).SharedBudget {
			changed = moved
		}
		select {
		case <-changed:
		case <-reconfigured:
		case <-ctx.Done():
		}
	}
}
