package health

import (
	"testing"
	"time"
)

// TestThrottleTrend: a start that is throttled throughout is a part of a minute, and is forgotten after one.
func TestThrottleTrend(t *testing.T) {
	var trend ThrottleTrend
	for i, want := range []float64{0, 1.0 / 6, 2.0 / 6, 2.0 / 6, 2.0 / 6, 2.0 / 6, 2.0 / 6, 1.0 / 6, 0} {
		if got := trend.Observe(uint64(5000+100*i), uint64(700+100*min(i, 2)), noon.Add(time.Duration(i)*10*time.Second)); got != want {
			t.Errorf("after %d s: %v, want %v", 10*i, got, want)
		}
	}
}
