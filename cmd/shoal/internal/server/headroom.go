package server

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

// This file chooses when a node collects its garbage.
//
// By default Go allows as much garbage as is alive. A calm node takes many seconds to fill that, so it collects earlier,
// and needs less memory. It starts these collections itself, and leaves GOGC alone, for two reasons. Far from its goal, the
// collector hardly makes the goroutines that carry messages help it. And nodes can take turns.
//
// A busy node keeps the default, or more if its heap is so small that it would collect many times a second.

const (
	// Each node has one turn in each interval of the wall clock.
	collectInterval = 1500 * time.Millisecond
	// It collects if calmTurns have passed without a collection, and its garbage is calmPercent of the live heap.
	calmTurns, calmPercent = 2, 30

	defaultPercent = 100
	// Beyond defaultPercent, the headroom is what the node allocates in shortPeriod, within these bounds.
	shortPeriod                      = time.Second / 4
	smallHeapBytes, smallHeapPercent = 48 << 20, 400
	// leastHeap is the runtime's own least goal.
	leastHeap = 4 << 20
)

// tuneCollector directs the collector of this process until ctx ends.
func tuneCollector(ctx context.Context, place task.Place) {
	defer debug.SetGCPercent(defaultPercent)
	percent, passed, before := defaultPercent, 0, readHeap()
	for {
		select {
		case <-time.After(task.UntilTurn(time.Now(), collectInterval, place)):
		case <-ctx.Done():
			return
		}
		now := readHeap()
		if next := percentFor(now.allocated-before.allocated, now.live); next != percent {
			percent = next
			debug.SetGCPercent(percent) // it stops all goroutines briefly
		}
		if passed++; now.cycles != before.cycles {
			passed = 0
		}
		if passed >= calmTurns && now.objects >= now.live+now.live*calmPercent/100 {
			runtime.GC()
			now, passed = readHeap(), 0
		}
		before = now
	}
}

// percentFor returns the value for GOGC after an interval in which so many bytes were allocated.
func percentFor(allocated, live uint64) int {
	headroom := min(allocated/uint64(collectInterval/shortPeriod), smallHeapBytes)
	return int(min(max(headroom*100/live, defaultPercent), smallHeapPercent))
}

// heapState is what the runtime reports.
type heapState struct {
	allocated uint64 // bytes, since the process began
	objects   uint64 // bytes, alive or not
	live      uint64 // bytes at the last collection, at least leastHeap
	cycles    uint64
}

func readHeap() heapState {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/cycles/total:gc-cycles"},
	}
	metrics.Read(s)
	return heapState{s[0].Value.Uint64(), s[1].Value.Uint64(), max(s[2].Value.Uint64(), leastHeap), s[3].Value.Uint64()}
}
