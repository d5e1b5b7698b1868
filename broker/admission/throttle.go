package admission

import (
	"sync/atomic"
	"time"
)

// Throttle limits how often a log line is written. The zero value is ready to use. It is safe
// for concurrent use.
type Throttle struct {
	last    atomic.Int64 // when Allow last returned true, in nanoseconds since 1970
	skipped atomic.Uint64
}

// Allow reports whether the line may be written now, at most once a second. others is how
// many lines were skipped since the last one.
func (t *Throttle) Allow(now time.Time) (others uint64, ok bool) {
	last := t.last.Load() // later than now if the clock was set back
	if since := now.UnixNano() - last; since >= 0 && since < int64(logInterval) || !t.last.CompareAndSwap(last, now.UnixNano()) {
		t.skipped.Add(1)
		return 0, false
	}
	return t.skipped.Swap(0), true
}
