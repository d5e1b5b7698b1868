package target

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestDeadlineFollowsTheBytes(t *testing.T) {
	for want, moves := range map[time.Duration][]int{
		10 * time.Second: nil, 12 * time.Second: {0, 0}, 31 * time.Second: {20_000}, 51 * time.Second: {20_000, 0, 20_000},
		11*time.Second + MaxHiddenTime: {1 << 30},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, d := WithDeadline(t.Context(), 10*time.Second)
			defer d.Stop()
			for _, sent := range moves {
				time.Sleep(time.Second)
				d.Moved(sent)
			}
			if <-ctx.Done(); time.Since(began) != want {
				t.Errorf("%v: it ends after %v, not %v", moves, time.Since(began), want)
			}
		})
	}
}
