package leader

import (
	"testing"
	"time"
)

// TestSumTrend measures every five seconds for ten minutes, and wants the growth of the last two.
func TestSumTrend(t *testing.T) {
	for name, tc := range map[string]struct {
		value func(second int) int
		want  float64
	}{
		"steady":               {func(s int) int { return 10 * s }, 10},
		"waves":                {func(s int) int { return s / 30 * 900 }, 30},
		"rare waves":           {func(s int) int { return s / 150 * 900 }, 6},
		"waves and a trickle":  {func(s int) int { return s/60*900 + s }, 16},
		"waves beside readers": {func(s int) int { return s/30*900 + s%15 }, 30},
		"a flood begins":       {func(s int) int { return s + 1000*max(s-450, 0) }, 1000},
		"one burst":            {func(s int) int { return min(s/470, 1) * 900 }, 0},
		"it has ended":         {func(s int) int { return min(s, 300) / 30 * 900 }, 0},
		"it is read":           {func(s int) int { return 10*min(s, 400) - 15*max(s-400, 0) }, 0},
	} {
		var x sumTrend
		for s := 0; s <= 600; s += 5 {
			x.add(uint64(tc.value(s)), time.Unix(int64(s), 0))
			if got := x.perSecond(); s >= 480 && (got < tc.want/1.5 || got > tc.want*1.5) {
				t.Errorf("%s: %.1f a second after %d s, want %v", name, got, s, tc.want)
				break
			}
		}
	}
}
