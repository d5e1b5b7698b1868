package server

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

const mib = 1 << 20

func TestPercentFor(t *testing.T) {
	for _, tc := range []struct {
		name            string
		allocated, live uint64
		want            int
	}{
		{"a calm node", mib, 100 * mib, 100},
		{"a storm", 500 * mib, 100 * mib, 100},
		{"a small heap under full load", 500 * mib, 12 * mib, 400},
		{"under less", 108 * mib, 12 * mib, 150},
		{"a tiny one", 500 * mib, leastHeap, 400},
		{"that heap has grown", 500 * mib, 24 * mib, 200},
		{"that load is over", mib, 12 * mib, 100},
	} {
		if got := percentFor(tc.allocated, tc.live); got != tc.want {
			t.Errorf("%s: %d, want %d", tc.name, got, tc.want)
		}
	}
}

// runTuner starts Run beside a live heap of so many bytes, and returns between two turns.
func runTuner(t *testing.T, live int) {
	state := make([]byte, live)
	debug.SetGCPercent(defaultPercent)
	runtime.GC()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(func() {
		cancel()
		runtime.KeepAlive(state)
	})
	alone := func() (int, int) { return 0, 1 }
	go tuneCollector(ctx, alone)
	time.Sleep(task.UntilTurn(time.Now(), collectInterval, alone) + collectInterval/2)
}

// untilCollected is an amount for allocate. No fixed one will do: a slow collection counts all that is allocated during it as
// alive, and so puts off the next.
const untilCollected = -1

func allocate(bytes int) {
	for cycles := readHeap().cycles; bytes == untilCollected && readHeap().cycles == cycles; {
		runtime.KeepAlive(make([]byte, mib))
	}
	for range bytes / mib {
		runtime.KeepAlive(make([]byte, mib))
	}
}

func runtimeMetric(name string) uint64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

func TestCalmNodeCollectsEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runTuner(t, 64*mib)
		for _, step := range []struct {
			name         string
			bytes, turns int // bytes before each turn
			want         uint64
		}{
			{"idle", 0, 10, 0},
			{"little garbage", mib, 8, 0},
			{"enough", 16 * mib, 1, 1},
			{"enough for each turn", 20 * mib, 6, 3},
			{"so much that the runtime collects", untilCollected, 3, 0},
		} {
			before := runtimeMetric("/gc/cycles/forced:gc-cycles")
			for range step.turns {
				allocate(step.bytes)
				time.Sleep(collectInterval)
			}
			if got := runtimeMetric("/gc/cycles/forced:gc-cycles") - before; got != step.want {
				t.Errorf("%s: %d collections, want %d", step.name, got, step.want)
			}
		}
	})
}

func TestSmallHeapFollowsTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runTuner(t, 4*mib)
		allocate(512 * mib)
		runtime.GC() // a collection counts what is allocated during it as alive
		for _, want := range []uint64{smallHeapPercent, defaultPercent} {
			time.Sleep(collectInterval)
			if got := runtimeMetric("/gc/gogc:percent"); got != want {
				t.Errorf("GOGC is %d, want %d", got, want)
			}
		}
	})
}
