package raftgroup

import (
	"sync/atomic"
	"time"
)

// recentMinimum is the shortest of the last recentSamples durations, or of up to twice as many. One goroutine adds, and
// any may load.
type recentMinimum struct {
	// least is the shortest of the count samples of this period.
	least time.Duration
	count int
	value atomic.Int64
}

func (m *recentMinimum) add(d time.Duration) {
	if m.count++; m.count == 1 || d < m.least {
		m.least = d
	}
	if now := m.load(); now == 0 || d < now || m.count == recentSamples {
		m.value.Store(int64(m.least))
	}
	m.count %= recentSamples
}

func (m *recentMinimum) load() time.Duration { return time.Duration(m.value.Load()) }
