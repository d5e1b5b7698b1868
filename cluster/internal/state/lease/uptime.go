package lease

import "time"

// uptime measures how long a process has run. It leaves out the times in which the process was
// suspended, stopped, or without a processor, because the silence of others proves nothing then.
// All other time counts, so timeouts still expire in a process that is stopped again and again.
type uptime struct {
	last   time.Duration // the last tick
	maxGap time.Duration // the longest possible time between two ticks while the process runs
}

// tick returns how long the process has run since the last tick. If more than maxGap has
// passed, the process was suspended meanwhile, and the result is 0.
func (a *uptime) tick(now time.Duration) time.Duration {
	d := max(0, now-a.last)
	a.last = max(a.last, now)
	if d > a.maxGap {
		return 0
	}
	return d
}
