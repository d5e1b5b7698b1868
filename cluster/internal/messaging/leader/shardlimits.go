package leader

import (
	"context"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/task"
)

// runLimits proposes this node's limits if the shard has different ones. Only a leader changes the limits. They change
// with the shard's slots, with the configuration, and with the cluster version.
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
		if have != want {
			if l.shard.commit(ctx, want.Proposal()) != nil {
				task.Pause(ctx, peers.RetryDelay)
				continue
			}
			l.shard.replica.Log().Info("updated the shard's limits from this node's configuration")
			l.shard.replica.Log().Debug("limits of the shard", "now", want, "before", have)
			continue
		}
		if format == logformat.LastFormat { // the version cannot rise, so other entries of the directory do not matter
			changed = moved
		}
		select {
		case <-changed:
		case <-reconfigured:
		case <-ctx.Done():
		}
	}
}
