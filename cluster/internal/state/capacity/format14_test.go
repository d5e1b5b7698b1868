package capacity

import (
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// inFiles describes tails that take size bytes on disk, and ten times as much before compression.
func inFiles(group uint32, size uint64) *shoalpb.ShardSpace {
	return &shoalpb.ShardSpace{Group: group, Used: 10 * size, RecordBytes: 10 * size, FileBytes: size}
}

func TestSmallestShare(t *testing.T) {
	disk := func(capacity uint64, others ...*shoalpb.ShardSpace) Disk {
		return Disk{DiskSpace: &shoalpb.DiskSpace{Capacity: capacity, Shards: append(others, inFiles(1, 50))}}
	}
	away := func(d Disk) Disk { return Disk{d.DiskSpace, true} }
	for name, tc := range map[string]struct {
		a, b Disk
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
		if got, _ := smallestShare(1, map[string]Disk{"a": tc.a, "b": tc.b}); got.allowed() != tc.want {
			t.Errorf("%s: %d, want %d", name, got.allowed(), tc.want)
		}
	}
}

// TestPlanner14Reclaims: only new messages make a full shard delete old ones. If nothing changes, proposals end.
func TestPlanner14Reclaims(t *testing.T) {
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
		var plan Planner14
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

// historiesIn describes histories that take size bytes on disk, and ten times as much before compression.
func historiesIn(size uint64) *shoalpb.HistorySpace {
	return &shoalpb.HistorySpace{Used: 10 * size, RecordBytes: 10 * size, FileBytes: size}
}

// TestHistoryShare: the tails of all shards come first, and an eighth stays free for them.
func TestHistoryShare(t *testing.T) {
	other := func(size uint64) *shoalpb.ShardSpace {
		return &shoalpb.ShardSpace{Group: 2, Histories: historiesIn(size)}
	}
	for name, tc := range map[string]struct {
		shards []*shoalpb.ShardSpace
		want   uint64
	}{
		"alone":                  {[]*shoalpb.ShardSpace{{Group: 1, Histories: historiesIn(900)}, {Group: 2}}, 1400},
		"beside its own tails":   {[]*shoalpb.ShardSpace{inFiles(1, 300)}, 1100},
		"beside other tails":     {[]*shoalpb.ShardSpace{inFiles(2, 300), inFiles(3, 100)}, 1000},
		"tails still in memory":  {[]*shoalpb.ShardSpace{{Group: 2, Used: 300}}, 1100},
		"tails have all":         {[]*shoalpb.ShardSpace{inFiles(2, 1500)}, 0},
		"beside a small history": {[]*shoalpb.ShardSpace{other(100)}, 1300},
		"beside a large history": {[]*shoalpb.ShardSpace{other(1400), inFiles(3, 200)}, 600},
	} {
		if got := historyShare(1, &shoalpb.DiskSpace{HistoryCapacity: 1600, Shards: tc.shards}); got != tc.want {
			t.Errorf("%s: %d, want %d", name, got, tc.want)
		}
	}
}

// TestNextHistoryBudget: a budget follows the share closely only near its limit. If nothing changes, proposals end.
func TestNextHistoryBudget(t *testing.T) {
	for name, tc := range map[string]struct {
		own                    *shoalpb.HistorySpace
		allowed, present, want uint64
	}{
		"the first":                {nil, 6400, 0, 6400},
		"no room is not no limit":  {historiesIn(100), 0, 0, 1},
		"room again":               {nil, 6400, 1, 6400},
		"compression buys room":    {historiesIn(1000), 6400, 6400, 15_400},
		"far from the limit":       {historiesIn(10), 6000, 6490, 0},
		"near the limit":           {historiesIn(6000), 6100, 60_400, 60_100},
		"tails take half the room": {historiesIn(6400), 3200, 64_000, 32_000},
	} {
		got := nextHistoryBudget(tc.own, tc.allowed, tc.present)
		if got != tc.want || got != 0 && nextHistoryBudget(tc.own, tc.allowed, got) != 0 {
			t.Errorf("%s: %d, want %d and then no other", name, got, tc.want)
		}
	}
}
