package link

import (
	"sync"
	"time"
)

// admission limits how many Opens of one process may be unanswered at one shard. The limit adapts: it grows
// while the shard answers in time and shrinks when it answers late (additive increase, multiplicative
// decrease, like TCP's window). In a storm of CONNECTs the shard therefore works at full speed, and CONNECTs
// above the limit are refused at once instead of timing out. Safe for concurrent use.
type admission struct {
	mu       sync.Mutex // guards the rest
	limit    float64
	inFlight int       // unanswered Opens
	lastCut  time.Time // when the limit was last reduced
}

func newAdmission() *admission { return &admission{limit: initialOpenLimit} }

// enter reports whether another Open is admitted. Call leave when an admitted Open has ended.
func (a *admission) enter(now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.inFlight == 0 && now.Sub(a.lastCut) > openLimitMemory { // only a storm raises the limit, so the next one would meet the old one
		a.limit = max(a.limit, initialOpenLimit)
	}
	if a.inFlight >= int(a.limit) {
		return false
	}
	a.inFlight++
	return true
}

// leave ends an admitted Open, and adapts the limit to the time that it took.
func (a *admission) leave(took time.Duration, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	full := 2*a.inFlight >= int(a.limit)
	a.inFlight--
	switch {
	case took <= openLatencyGoal && full: // an unused limit says nothing about the shard
		a.limit = min(a.limit+openLimitStep/a.limit, maxOpenLimit)
	case took > openLatencyGoal && now.Sub(a.lastCut) > openLatencyGoal: // the Opens behind it will be late too
		a.limit, a.lastCut = max(a.limit*openLimitBackoff, minOpenLimit), now
	}
}

// currentLimit returns how many Opens may be unanswered.
func (a *admission) currentLimit() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return int(a.limit)
}
