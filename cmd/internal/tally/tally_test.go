//test:package serial

package tally

import (
	"math"
	"testing"
	"time"
)

func TestMessages(t *testing.T) {
	var expected, arrived Messages
	for _, n := range []uint32{0, 1, 64, 200} {
		if !expected.Add(n) || expected.Add(n) {
			t.Errorf("%d is new twice, or never", n)
		}
	}
	arrived.Add(1)
	arrived.Add(3)
	if got := arrived.Missing(&expected); got != 3 || expected.Len() != 4 {
		t.Errorf("%d of %d are missing, want 3 of 4", got, expected.Len())
	}
}

func TestLatencies(t *testing.T) {
	var l Latencies
	if p := l.Percentiles(); p != nil {
		t.Errorf("%+v without values", p)
	}
	for ms := 1; ms < 2000; ms++ {
		l.Add(time.Duration(ms) * time.Millisecond)
	}
	l.Add(2 * maxLatency)
	p := l.Percentiles()
	for want, got := range map[float64]float64{1000: p.P50, 1800: p.P90, 1980: p.P99, 1998: p.P999, 3600_000: p.Max} {
		if math.Abs(got-want) > want/1000 {
			t.Errorf("%v ms, want %v", got, want)
		}
	}
}
