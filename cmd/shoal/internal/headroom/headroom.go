// Package headroom chooses how much garbage a node lets gather between two collections.
//
// By default Go allows as much as is alive. A calm node takes many seconds to fill that, so it can collect more often at
// little cost, and needs less memory. A busy node keeps the default, or more if its heap is so small that it
// would collect many times a second.
package headroom

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// The headroom is what the node allocates in period, as a percentage of its live heap within these bounds.
	period                    = 3 * time.Second
	leastPercent, mostPercent = 25, 100
	// Beyond mostPercent, it is what the node allocates in shortPeriod, within these bounds.
	shortPeriod                      = time.Second / 4
	smallHeapBytes, smallHeapPercent = 48 << 20, 400
	// step is how fast the percentage falls, in each interval. It rises at once.
	step     = 5
	interval = 1500 * time.Millisecond
)

// Run adjusts the collector of this process until ctx ends.
func Run(ctx context.Context) {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	defer debug.SetGCPercent(mostPercent)
	percent, before := mostPercent, uint64(0)
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		metrics.Read(samples)
		allocated, live := samples[0].Value.Uint64(), samples[1].Value.Uint64()
		if next := nextPercent(percent, allocated-before, live); next != percent {
			percent = next
			debug.SetGCPercent(percent) // it stops all goroutines briefly
		}
		before = allocated
	}
}

// nextPercent returns the value for GOGC after an interval in which so many bytes were allocated.
func nextPercent(percent int, allocated, live uint64) int {
	rate, onePercent := float64(allocated)/interval.Seconds(), float64(max(live, 4<<20))/100
	forSmallHeap := min(min(rate*shortPeriod.Seconds(), smallHeapBytes)/onePercent, smallHeapPercent)
	want := int(max(leastPercent, min(rate*period.Seconds()/onePercent, mostPercent), forSmallHeap))
	switch {
	case want > percent+2*step, percent > mostPercent && want > mostPercent:
		return want
	case percent > mostPercent: // at once, because the heap may have grown
		return mostPercent
	case want <= percent-step:
		return max(percent-step, leastPercent)
	}
	return percent
}
