package admin

import (
	"testing"
	"time"
)

// TestLastHour: what was lost in the last hour is right when counters begin again, move to
// another node, or are missing for a while.
func TestLastHour(t *testing.T) {
	t.Parallel()
	drop := func(node, where string, n uint64) Drop {
		return Drop{Node: node, Where: where, Reason: "queue_full", Messages: n}
	}
	for name, c := range map[string]struct {
		minutes []int // when the samples are taken
		samples [][]Drop
		now     Drop
		want    uint64
	}{
		"nothing is known of the time before": {[]int{0}, [][]Drop{{drop("a", "client", 5)}}, drop("a", "client", 7), 2},
		"no sample yet":                       {nil, nil, drop("a", "client", 7), 0},
		"an old loss is forgotten":            {[]int{0, 30, 90}, [][]Drop{{drop("a", "client", 1)}, {drop("a", "client", 5)}, {drop("a", "client", 6)}}, drop("a", "client", 6), 1},
		"the first loss of a node":            {[]int{0}, [][]Drop{{}}, drop("a", "client", 3), 3},
		"a node has restarted":                {[]int{0, 1, 2}, [][]Drop{{drop("a", "client", 5)}, {drop("a", "client", 9)}, {drop("a", "client", 2)}}, drop("a", "client", 3), 7},
		"a shard has another leader":          {[]int{0, 1}, [][]Drop{{drop("a", "shard-1", 5)}, {drop("b", "shard-1", 6)}}, drop("c", "shard-1", 8), 3},
		"a shard had no leader":               {[]int{0, 1, 2}, [][]Drop{{drop("a", "shard-1", 5)}, {}, {drop("b", "shard-1", 6)}}, drop("b", "shard-1", 6), 1},
		"a shard had no leader at first":      {[]int{0, 1}, [][]Drop{{}, {drop("b", "shard-1", 600)}}, drop("b", "shard-1", 601), 1},
	} {
		var h lossHistory
		for i, minute := range c.minutes {
			h.add(c.samples[i], time.Unix(0, 0).Add(time.Duration(minute)*time.Minute))
		}
		list := []Drop{c.now}
		if h.setLastHour(list); list[0].LastHour != c.want {
			t.Errorf("%s: %d, want %d", name, list[0].LastHour, c.want)
		}
	}
}
