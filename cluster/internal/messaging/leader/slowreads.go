package leader

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

const (
	// slowReadTime is how long a read of retained messages may wait before the log says so: longer than an election
	// or a fence takes. slowReadWarnInterval is the least time between two such warnings.
	slowReadTime         = 5 * time.Second
	slowReadWarnInterval = time.Minute
)

// slowReadWarner warns when new subscriptions wait for their retained messages. Their clients have got SUBACK by then,
// and cannot tell that something is still to come. Safe for concurrent use.
type slowReadWarner struct {
	log  *slog.Logger // nil for none
	next atomic.Int64 // earliest time of the next warning, on the boot-time clock
}

// check is called after each failed attempt of a read that began at since. who names the node or shard that does not answer.
func (o *slowReadWarner) check(since time.Duration, who string) {
	now, next := task.BootTime(), o.next.Load()
	if o.log == nil || now-since < slowReadTime || int64(now) < next || !o.next.CompareAndSwap(next, int64(now+slowReadWarnInterval)) {
		return
	}
	o.log.Warn("new subscriptions are still waiting for their retained messages, because a node or shard does not answer; see shoal cluster status",
		"waits_for", who, "waited", (now - since).Round(time.Second))
}

// WarnTo makes r warn of reads that wait for long. Call it before the first read.
func (r *Registers) WarnTo(log *slog.Logger) { r.slowReads.log = log }
