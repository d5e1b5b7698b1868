package link

import "testing"

// TestSmallLimitsOfSessions: how many sessions a user with a limit can have in a usual cluster, which the documentation says.
func TestSmallLimitsOfSessions(t *testing.T) {
	for most, want := range map[uint64]uint64{1: 6, 10: 36, 100: 174, 1000: 1236} {
		if got := 6 * sessionsPerShard(most, 6); got != want {
			t.Errorf("a user who may have %d sessions can have %d, not %d", most, got, want)
		}
	}
}
