package memory

import (
	gauges "runtime/metrics"
	"time"
)

const (
	// quietEvery is the least time between two looks of quiet. A process that allocates less than
	// quietBytes between them, and less than a quietPart of its heap, is quiet.
	quietEvery = time.Second
	quietBytes = 512 << 10
	quietPart  = 64
	// burstBytes is how much a burst must have allocated, and half of the heap, before it is
	// worth a garbage collection to give the memory back.
	burstBytes = 8 << 20
)

// quiet finds out when a burst is over, for example of clients that all connect again. Then up to
// half of the heap is garbage, which the runtime would keep for the next burst. While nothing
// happens, a garbage collection disturbs nobody, and the system gets the memory back.
//
// Slow allocations do not count, so a process with a steady low load does not collect more often.
type quiet struct {
	allocated uint64 // by the process, at the last look
	burst     uint64 // allocated while the process was not quiet, since the last collection
}

// isTime reports whether the memory should be given back now. allocated is how many bytes the
// process has allocated so far, live the size of its heap after the last garbage collection.
func (q *quiet) isTime(allocated, live uint64) bool {
	grown := allocated - q.allocated
	q.allocated = allocated
	if grown > quietBytes+live/quietPart {
		q.burst += grown
		return false
	}
	if q.burst < max(burstBytes, live/2) {
		return false
	}
	q.burst = 0
	return true
}

// allocations returns a function that returns the arguments for isTime.
func allocations() func() (allocated, live uint64) {
	samples := []gauges.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	return func() (allocated, live uint64) {
		gauges.Read(samples)
		return samples[0].Value.Uint64(), samples[1].Value.Uint64()
	}
}
