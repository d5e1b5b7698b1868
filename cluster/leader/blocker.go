package leader

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// blocker tells all nodes which queues of the shard are full and block their publishers.
type blocker struct {
	*core
	moved task.Signal
}

// runBlocker says each change, and repeats it while there are such queues: nodes forget what they do not hear again.
func (l *blocker) runBlocker(ctx context.Context) {
	var again <-chan time.Time
	for told := false; l.c.Slow != nil; {
		s := &shoalpb.Slowdown{Group: l.g.ID()}
		l.g.Read(func(m *Machine) { s.Subscribers = m.Blocking() })
		some := len(s.Subscribers) > 0
		if some || told {
			l.c.Slow(s)
			task.Pause(ctx, blockingPace)
		}
		if told, again = some, nil; some {
			again = time.After(blockingEvery)
		}
		select {
		case <-l.moved:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}
