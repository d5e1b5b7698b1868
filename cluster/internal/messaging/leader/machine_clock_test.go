package leader

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestFollowerTakesTheNewLeadersTime: a follower has run while its shard had no quorum for a day. The new leader
// does not know of that day. If the follower kept it, sessions would end early when it leads.
func TestFollowerTakesTheNewLeadersTime(t *testing.T) {
	var now time.Duration
	clock := raftgroup.NewClock(func() time.Duration { return now })
	m := &Machine{Machine: shard.New(shard.Config{Group: 1, Life: 1}), clock: clock, lead: func() *Lead { return nil }}
	for i, step := range []struct {
		passed              time.Duration
		term, clockMs, want uint64
	}{{0, 1, 1000, 1000}, {24 * time.Hour, 2, 1500, 1500}, {5 * time.Second, 2, 1600, 6499}} {
		now += step.passed
		if _, err := m.Apply(uint64(i+1), step.term, &shoalpb.Entry{Format: logformat.LastFormat, ClockMs: step.clockMs}); err != nil {
			t.Fatal(err)
		}
		if got := clock.Now(); got != step.want {
			t.Errorf("after entry %d the estimate is %d, want %d", i+1, got, step.want)
		}
	}
}
