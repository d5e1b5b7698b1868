package headroom

import (
	"context"
	"runtime"
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"
)

func TestNextPercent(t *testing.T) {
	const mib = 1 << 20
	for _, tc := range []struct {
		name            string
		before          int
		allocated, live uint64
		want            int
	}{
		{"a calm node gives back slowly", 100, mib, 100 * mib, 95},
		{"but keeps some", 25, 0, 100 * mib, 25},
		{"a storm gets all at once", 25, 500 * mib, 100 * mib, 100},
		{"more load", 25, 30 * mib, 100 * mib, 60},
		{"a little more changes nothing", 50, 28 * mib, 100 * mib, 50},
		{"before the first collection", 100, 2 * mib, 0, 100},
		{"a small heap under full load", 100, 500 * mib, 12 * mib, 400},
		{"a tiny one", 100, 500 * mib, mib, 400},
		{"that heap has grown", 400, 500 * mib, 24 * mib, 200},
		{"that load is over", 400, mib, 12 * mib, 100},
	} {
		if got := nextPercent(tc.before, tc.allocated, tc.live); got != tc.want {
			t.Errorf("%s: %d, want %d", tc.name, got, tc.want)
		}
	}
}

func TestRunFollowsTheLoad(t *testing.T) {
	expect := func(t *testing.T, when string, want uint64) {
		synctest.Wait()
		sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		if metrics.Read(sample); sample[0].Value.Uint64() != want {
			t.Errorf("%s: GOGC is %d, want %d", when, sample[0].Value.Uint64(), want)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		state := make([]byte, 64<<20)
		runtime.GC()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go Run(ctx)
		time.Sleep(time.Minute)
		expect(t, "calm", leastPercent)
		for range 64 {
			runtime.KeepAlive(make([]byte, len(state)/8))
		}
		time.Sleep(interval)
		expect(t, "busy", mostPercent)
		runtime.KeepAlive(state)
	})
}
