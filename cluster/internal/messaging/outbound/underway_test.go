package outbound

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

// TestSettleWaitsForEarlierPublishes: it waits for those that had begun, and only for those of
// its register.
func TestSettleWaitsForEarlierPublishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var u underway
		ended := func(register uint32) *bool {
			over := new(bool)
			go func() {
				if err := u.Wait(t.Context(), register); err != nil {
					t.Error(err)
				}
				*over = true
			}()
			synctest.Wait()
			return over
		}
		if !*ended(0) {
			t.Error("waits for nothing")
		}
		one, two := u.Begin(1, 5), u.Begin(2, 7)
		first, second, all := ended(1), ended(2), ended(0)
		later := u.Begin(1, 9)
		if *first || *second || *all || !*ended(3) {
			t.Error("did not wait, or for a publish to another register")
		}
		if u.Settled(4) != 4 || u.Settled(20) != 5 {
			t.Errorf("settled are %d of 4 and %d of 20, want 4 and 5", u.Settled(4), u.Settled(20))
		}
		one()
		one() // may be called again
		synctest.Wait()
		if !*first || *second || *all {
			t.Errorf("after the first publish: %v %v %v", *first, *second, *all)
		}
		if u.Settled(20) != 7 {
			t.Errorf("after the first publish %d are settled, want 7", u.Settled(20))
		}
		two()
		synctest.Wait()
		if !*second || !*all {
			t.Error("waits for a publish that has begun later")
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := u.Wait(ctx, 1); !errors.Is(err, context.Canceled) || len(u.waiters) > 0 {
			t.Errorf("a wait that was given up returns %v and leaves %d", err, len(u.waiters))
		}
		later()
		if len(u.open) > 0 {
			t.Errorf("%d publishes are still under way", len(u.open))
		}
	})
}
