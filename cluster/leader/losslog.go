package leader

import (
	"context"

	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
)

// lossLog warns that queues of the shard lose messages because of a limit, at most once in warnEvery. It has its own
// goroutine, so that apply never waits for the log.
type lossLog struct {
	*core
	first chan shard.Lost // the first loss since the last warning
}

// note takes the losses of applied entries.
func (l *lossLog) note(list []shard.Lost) {
	if len(list) == 0 {
		return
	}
	select {
	case l.first <- shard.Lost{Client: list[0].Client, Why: list[0].Why, Limit: list[0].Limit}:
	default:
	}
}

func (l *lossLog) runLossLog(ctx context.Context) {
	for {
		select {
		case x := <-l.first:
			l.g.Log().Warn("a persistent session loses messages: "+x.Why, "client", x.Client, "limit", string(x.Limit), "remedy", remedy(x.Limit))
			task.Pause(ctx, warnEvery)
		case <-ctx.Done():
			return
		}
	}
}

// remedy says what an operator can do about a queue that reaches a limit.
func remedy(limit shard.QueueLimit) string {
	if limit == shard.LimitTotal {
		return "let the client read, delete sessions with long queues (shoal session list), or raise memory-limit or " + string(limit)
	}
	return "let the client read, delete its session, or raise " + string(limit)
}
