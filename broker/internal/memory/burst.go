package memory

import (
	gauges "runtime/metrics"
	"time"
)

const (
	// burstCheckInterval is the shortest time between two checks of burstDetector. A process is quiet if it
	// allocates less than quietBytes plus 1/quietHeapDivisor of its heap between two checks.
	burstCheckInterval = time.Second
	quietBytes         = 512 << 10
	quietHeapDivisor   = 64
	// minBurstBytes is the least that a burst must allocate to be worth a garbage collection that returns
	// the memory. The burst must also reach half of the heap.
	minBurstBytes = 8 << 20
)

// burstDetector finds out when a burst is over, for example of clients that all connect again. Then up to
// half of the heap is garbage, which the runtime would keep for the next burst. While nothing
// happens, a garbage collection disturbs nobody, and the system gets the memory back.
//
// Slow allocations do not count, so a process with a steady low load does not collect more often.
//
// Gain: when 10,000 clients have connected and the node is quiet, each takes 1.6 KB of resident memory
// instead of 2.5 KB (a node with and without the collection, in turn; medians of three runs).
type burstDetector struct {
	allocated uint64 // by the process, at the last check
	burst     uint64 // allocated while the process was not quiet, since the last collection
}

// shouldRelease reports whether the memory should be given back now. allocated is how many bytes the
// process has allocated so far, live the size of its heap after the last garbage collection.
func (d *burstDetector) shouldRelease(allocated, live uint64) bool {
	grown := allocated - d.allocated
	d.allocated = allocated
	if grown > quietBytes+live/quietHeapDivisor {
		d.burst += grown
		return false
	}
	if d.burst < max(minBurstBytes, live/2) {
		return false
	}
	d.burst = 0
	return true
}

// newAllocationReader returns a function that reads the arguments for shouldRelease.
func newAllocationReader() func() (allocated, live uint64) {
	samples := []gauges.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	return func() (allocated, live uint64) {
		gauges.Read(samples)
		return samples[0].Value.Uint64(), samples[1].Value.Uint64()
	}
}
