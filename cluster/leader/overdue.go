package leader

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

const (
	// overdueTime is how long a read of retained messages may wait before the log says so: longer than an election
	// or a fence takes. overduePace is the least time between two such warnings.
	overdueTime = 5 * time.Second
	overduePace = time.Minute
)

// overdue warns when new subscriptions wait for their retained messages. Their clients have got SUBACK by then, and
// cannot tell that something is still to come. Safe for concurrent use.
type overdue struct {
	log  *slog.Logger // nil for none
	next atomic.Int64 // earliest time of the next warning, on the boot-time clock
}

// check is called after each failed attempt of a read that began at since. who does not answer.
func (o *overdue) check(since time.Duration, who string) {
	now, next := task.BootTime(), o.next.Load()
	if o.log == nil || now-since < overdueTime || int64(now) < next || !o.next.CompareAndSwap(next, int64(now+overduePace)) {
		return
	}
	o.log.Warn("new subscriptions have not got their retained messages yet, and get them when the cluster can read all of them; see shoal cluster status",
		"waits_for", who, "waited", (now - since).Round(time.Second))
}

// WarnTo makes r warn of reads that wait for long. Call it before the first read.
func (r *Registers) WarnTo(log *slog.Logger) { r.overdue.log = log }
