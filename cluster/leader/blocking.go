package leader

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// runBlocking tells all nodes which queues of the shard are full and block their publishers. It sends each change,
// and repeats the list while it is not empty, because it expires on the nodes.
func (l *Lead) runBlocking(ctx context.Context) {
	var again <-chan time.Time
	for told := false; l.shard.config.Slow != nil; {
		s := &shoalpb.Slowdown{Group: l.shard.replica.ID()}
		l.shard.replica.Read(func(m *Machine) { s.Subscribers = m.Blocking() })
		some := len(s.Subscribers) > 0
		if some || told {
			l.shard.config.Slow(s)
			task.Pause(ctx, blockingMinInterval)
		}
		if told, again = some, nil; some {
			again = time.After(blockingRepeatInterval)
		}
		select {
		case <-l.blockingMoved:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}
