package leader

import (
	"context"

	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/stream"
	"github.com/shoalmq/shoal/cluster/task"
)

// sayLimits proposes this node's limits if the shard has different ones. It leaves out limits
// that some nodes do not understand. Only a leader changes the limits. When all nodes understand
// all of them, they change only with the shard's part of the sessions, or with the configuration.
func (l *core) sayLimits(ctx context.Context) {
	for ctx.Err() == nil {
		changed, moved := l.view.Changed.Next(), l.view.Fences.Next()
		var configured <-chan struct{}
		if l.c.LimitsChanged != nil {
			configured = l.c.LimitsChanged.Next()
		}
		format := l.view.Format()
		var have shard.Limits
		l.g.Read(func(m *Machine) { have = m.Limits() })
		want := l.c.Limits(l.g.ID(), format)
		if format >= stream.FormatRefusals && have != want {
			if l.commit(ctx, want.Proposal()) != nil {
				task.Pause(ctx, peers.RetryDelay)
				continue
			}
			l.g.Log().Info("the shard has its leader's limits now")
			l.g.Log().Debug("limits", "now", want, "before", have)
			continue
		}
		if format >= stream.FormatFlow {
			changed = moved
		}
		select {
		case <-changed:
		case <-configured:
		case <-ctx.Done():
		}
	}
}
