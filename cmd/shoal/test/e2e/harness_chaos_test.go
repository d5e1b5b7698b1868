package e2e

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"
)

// chaosRun is the minimum that a chaos test does. With SHOAL_CHAOS=long it also runs for the
// time in SHOAL_CHAOS_FOR.
type chaosRun struct {
	seed   uint64
	faults int           // minimum number of faults
	acked  int           // minimum number of acknowledged messages
	least  time.Duration // minimum duration
}

func chaosConfig(t testing.TB, faults, acked int) chaosRun {
	t.Helper()
	r := chaosRun{seed: rand.Uint64(), faults: faults, acked: acked}
	if s := os.Getenv("SHOAL_CHAOS_SEED"); s != "" {
		var err error
		if r.seed, err = strconv.ParseUint(s, 10, 64); err != nil {
			t.Fatalf("SHOAL_CHAOS_SEED: %v", err)
		}
	}
	if isLong() {
		r.least = 3 * time.Minute
		if s := os.Getenv("SHOAL_CHAOS_FOR"); s != "" {
			var err error
			if r.least, err = time.ParseDuration(s); err != nil {
				t.Fatalf("SHOAL_CHAOS_FOR: %v", err)
			}
		}
	}
	t.Logf("SHOAL_CHAOS_SEED=%d", r.seed)
	return r
}

// load returns the settings of the clients. In a long run they depend on the seed.
func (r chaosRun) load() loadConfig {
	c := loadConfig{seed: r.seed, window: 30, pace: 2 * time.Millisecond}
	if r.least > 0 {
		rng := rand.New(rand.NewPCG(r.seed, 6))
		c.window = []int{3, 30, 200}[rng.IntN(3)]
		c.pace = []time.Duration{500 * time.Microsecond, 2 * time.Millisecond, 20 * time.Millisecond}[rng.IntN(3)]
	}
	return c
}

// repeat calls fault until the run has reached its minimum of faults, time and acknowledged messages.
// Messages flow before each fault.
func (r chaosRun) repeat(l *load, fault func(round int, rng *rand.Rand)) {
	rng, began := rand.New(rand.NewPCG(r.seed, 2)), time.Now()
	for i := 0; !l.t.Failed() && (i < r.faults || time.Since(began) < r.least || l.ackedNow() < r.acked); i++ {
		awaitAcked(l, l.ackedNow()+500)
		fault(i, rng)
	}
}
