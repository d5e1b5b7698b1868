package link

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestStalledClientGetsCredit: it has spent its one message ahead, and acknowledges nothing before the next has passed.
func TestStalledClientGetsCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Link{durable: new(durableState)}
		for i, step := range []struct {
			after time.Duration
			want  bool
		}{{0, true}, {9 * time.Second, false}, {time.Second, true}, {0, false}} {
			if time.Sleep(step.after); l.spendCredit() != step.want {
				t.Errorf("message %d passes: %v", i, !step.want)
			}
		}
	})
}
