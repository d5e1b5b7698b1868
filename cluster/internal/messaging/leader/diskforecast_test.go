package leader

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// inFiles describes tails that take size bytes on disk, and ten times as much before compression.
func inFiles(group uint32, size uint64) *shoalpb.ShardSpace {
	return &shoalpb.ShardSpace{Group: group, Used: 10 * size, RecordBytes: 10 * size, FileBytes: size}
}

// TestDiskTrend measures every five seconds for half an hour. 3,600,000 bytes are left at the end.
func TestDiskTrend(t *testing.T) {
	steady, none := func(s uint64) uint64 { return 100 * s }, func(uint64) uint64 { return 0 }
	for name, tc := range map[string]struct {
		own, other func(second uint64) uint64
		hours      float64
	}{
		"steady":             {steady, none, 10},
		"a wave each minute": {func(s uint64) uint64 { return (s + 30) / 60 * 6000 }, none, 10},
		"a slow reader":      {func(s uint64) uint64 { return 200*s - (s+30)/60*6000 }, none, 10},
		"two shards":         {steady, steady, 5},
		"growth has ended":   {func(s uint64) uint64 { return 100 * min(s, 1500) }, none, 0},
		"draining":           {func(s uint64) uint64 { return min(100*s, 5000*(1820-s)) }, none, 0},
	} {
		var trend diskTrend
		var left time.Duration
		limit := 3_600_000 + tc.own(1800) + tc.other(1800)
		for s := uint64(60); s <= 1800; s += 5 {
			outlook := &capacity.Outlook{Node: "a", Allowed: limit - tc.other(s), Taken: tc.other(s)}
			left = trend.next(&diskLevel{share: outlook, own: inFiles(1, tc.own(s)), maxByMemory: shoalpb.NoLimit}, 5)
		}
		if left.Hours() < 0.9*tc.hours || left.Hours() > 1.1*tc.hours {
			t.Errorf("%s: %v, want %v hours", name, left, tc.hours)
		}
	}
}

// TestMemoryForecastBesideTails: a queue that will continue on disk never reaches the limit for all queues. Very many do.
func TestMemoryForecastBesideTails(t *testing.T) {
	for _, count := range []int{1, 1000} {
		var x trends
		var f *forecast
		for step := 1; step <= 4; step++ {
			levels := queueLevels{used: uint64(step * count), left: 100}
			for i := range count {
				levels.queues = append(levels.queues, shard.QueueLevel{Client: fmt.Sprint(i), Messages: step, MaxMessages: shoalpb.NoLimit, MaxBytes: shoalpb.NoLimit, Spills: true})
			}
			f = x.next(levels, time.Unix(int64(step), 0))
		}
		if (f.first.Limit == shoalpb.LimitTotal) != (count > 1) {
			t.Errorf("%d queues: %+v", count, f.first)
		}
	}
}
