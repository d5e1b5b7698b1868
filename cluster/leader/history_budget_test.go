package leader

import (
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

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
