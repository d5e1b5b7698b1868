package outbound

import (
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// fullOutboxes has the targets for which a shard has recently reported a full outbox. Safe for concurrent
// use.
type fullOutboxes struct {
	latest atomic.Pointer[outboxReport] // nil if none is full
}

// outboxReport is what one answer of a shard said. Immutable.
type outboxReport struct {
	targets []*shoalpb.Target
	until   time.Time
}

// set stores the targets from the shard's latest answer.
func (o *fullOutboxes) set(targets []*shoalpb.Target) {
	if len(targets) > 0 {
		o.latest.Store(&outboxReport{targets, time.Now().Add(fullOutboxTime)})
	} else if o.latest.Load() != nil {
		o.latest.Store(nil)
	}
}

// hasAny reports whether the outbox is full for one of targets.
func (o *fullOutboxes) hasAny(targets []*shoalpb.Target) bool {
	report := o.latest.Load()
	if report == nil || time.Now().After(report.until) {
		return false
	}
	for _, t := range targets {
		for _, full := range report.targets {
			if leader.KeyOf(t) == leader.KeyOf(full) {
				return true
			}
		}
	}
	return false
}
