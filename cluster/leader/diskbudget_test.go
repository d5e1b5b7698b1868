package leader

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// inFiles describes tails that take size bytes on disk, and ten times as much before compression.
func inFiles(group uint32, size uint64) *shoalpb.ShardSpace {
	return &shoalpb.ShardSpace{Group: group, Used: 10 * size, RecordBytes: 10 * size, FileBytes: size}
}

func TestSmallestShare(t *testing.T) {
	disk := func(capacity uint64, others ...*shoalpb.ShardSpace) diskReport {
		return diskReport{DiskSpace: &shoalpb.DiskSpace{Capacity: capacity, Shards: append(others, inFiles(1, 50))}}
	}
	away := func(d diskReport) diskReport { return diskReport{d.DiskSpace, true} }
	for name, tc := range map[string]struct {
		a, b diskReport
		want uint64
	}{
		"alone":                     {disk(1600, inFiles(2, 0)), disk(1600), 1500},
		"disks differ":              {disk(1600), disk(160), 150},
		"beside a small shard":      {disk(1600), disk(1600, inFiles(2, 100)), 1400},
		"beside an equal one":       {disk(1600), disk(1600, inFiles(2, 800)), 750},
		"beside one that has all":   {disk(1600), disk(1600, inFiles(2, 1500)), 100},
		"a new disk is still empty": {disk(9600, inFiles(2, 100)), disk(1600, inFiles(2, 0)), 1400},
		"drained while b is away":   {disk(9600, inFiles(2, 0)), away(disk(1600, inFiles(2, 700))), 1500},
	} {
		if got, _ := smallestShare(1, map[string]diskReport{"a": tc.a, "b": tc.b}); got.allowed() != tc.want {
			t.Errorf("%s: %d, want %d", name, got.allowed(), tc.want)
		}
	}
}

// TestDiskPlanReclaims: only new messages make a full shard delete old ones. If nothing changes, proposals end.
func TestDiskPlanReclaims(t *testing.T) {
	share := func(capacity uint64, others map[uint32]uint64) diskShare { return diskShare{"a", capacity, others} }
	full := share(16_000, map[uint32]uint64{2: 1000})
	for name, tc := range map[string]struct {
		before, after diskShare
		size          uint64
		reclaims      bool
	}{
		"another shard grows":   {full, share(16_000, map[uint32]uint64{2: 2000}), 14_000, true},
		"files become larger":   {full, full, 15_000, true},
		"the limit is lowered":  {full, share(1600, full.others), 14_000, false},
		"a replica moves in":    {full, share(16_000, map[uint32]uint64{2: 1000, 3: 5000}), 14_000, false},
		"a new leader has more": {share(1600, nil), share(1600, nil), 14_000, false},
	} {
		var plan diskPlan
		budget, reclaims := plan.next(tc.before, inFiles(1, 14_000), 0).Bytes, false
		for round := range 5 {
			if want := plan.next(tc.after, inFiles(1, tc.size), budget); want != nil {
				if budget, reclaims = want.Bytes, reclaims || want.Reclaim > 0; round > 1 {
					t.Errorf("%s: round %d proposes %v", name, round, want)
				}
			}
		}
		if reclaims != tc.reclaims {
			t.Errorf("%s: reclaims: %v", name, reclaims)
		}
	}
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
		capacity := (3_600_000 + tc.own(1800) + tc.other(1800)) / 15 * 16
		for s := uint64(60); s <= 1800; s += 5 {
			left = trend.next(&diskLevel{diskShare{"a", capacity, map[uint32]uint64{2: tc.other(s)}}.room(), inFiles(1, tc.own(s)), shard.NoLimit}, 5)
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
				levels.queues = append(levels.queues, shard.QueueLevel{Client: fmt.Sprint(i), Messages: step, MaxMessages: shard.NoLimit, MaxBytes: shard.NoLimit, Spills: true})
			}
			f = x.next(levels, time.Unix(int64(step), 0))
		}
		if (f.first.Limit == shard.LimitTotal) != (count > 1) {
			t.Errorf("%d queues: %+v", count, f.first)
		}
	}
}
