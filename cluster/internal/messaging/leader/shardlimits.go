package leader

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/task"
)

// runLimits proposes this node's limits if the shard has different ones. Only a leader changes the limits. They change
// with the shard's slots, with the configuration, with the cluster version, and with the size of its disks.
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
		var remeasure <-chan time.Time
		if want.AutoRetainedBytes > 0 {
			disks := l.disks.ofReplicas(ctx, l.shard.replica.ID(), true)
			var isKnown bool
			want.AutoRetainedBytes, isKnown = capacity.RetainedBytes(want.AutoRetainedBytes, have.AutoRetainedBytes, disks, l.replicaCount())
			want.RetainedBytes, remeasure = have.RetainedBytes, task.NextBeat(diskIdleMaxAge) // the shard decides it
			if !isKnown {
				remeasure = task.NextBeat(forecastInterval)
			}
		}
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
		case <-remeasure:
		case <-ctx.Done():
		}
	}
}

func (l *Lead) replicaCount() (n int) {
	l.shard.view.Read(func(d *routing.Machine) { n = len(d.Placement(l.shard.replica.ID())) })
	return n
}
