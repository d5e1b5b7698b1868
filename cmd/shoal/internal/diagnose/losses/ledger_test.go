package losses

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestLastHour: each loss counts once, also when counters begin again, move to another node, or are missing.
func TestLastHour(t *testing.T) {
	const reason = "queue_full"
	source := func(node, where string, run int64, count uint64, past ...PastLoss) *Source {
		return &Source{node, where, run, map[string]uint64{reason: count}, past}
	}
	shard := func(leader string, count uint64, past ...PastLoss) *Source {
		return source(leader, "shard-1", 0, count, past...)
	}
	node := func(run int64, count uint64) *Source { return source("a", "client", run, count) }
	for name, c := range map[string]struct {
		readings []*Source // 25 minutes apart; nil for no answer
		want     uint64
	}{
		"the past is unknown":            {[]*Source{node(0, 5), node(0, 7)}, 2},
		"the past is known":              {[]*Source{shard("a", 100, PastLoss{2 * time.Hour, reason, 4}, PastLoss{time.Minute, reason, 90}), shard("a", 101)}, 91},
		"an old loss is forgotten":       {[]*Source{node(1, 0), node(1, 5), node(1, 6), node(1, 6), node(1, 6)}, 1},
		"a node has restarted":           {[]*Source{node(1, 0), node(1, 4), node(2, 6)}, 10},
		"an old node has restarted":      {[]*Source{node(0, 5), node(0, 9), node(0, 2), node(0, 3)}, 7},
		"an upgrade has ended":           {[]*Source{node(0, 0), node(0, 4), node(1, 4)}, 4},
		"a node is down":                 {[]*Source{node(1, 0), node(1, 4), nil}, 4},
		"a shard has another leader":     {[]*Source{shard("a", 5), shard("b", 6), shard("c", 8)}, 3},
		"a former leader answers":        {[]*Source{shard("a", 5), shard("b", 8), shard("a", 5), shard("b", 8)}, 3},
		"a shard had no leader":          {[]*Source{shard("a", 5), nil, shard("b", 6)}, 1},
		"a shard had no leader at first": {[]*Source{nil, shard("b", 600), shard("b", 601)}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var l Ledger
			var totals []Total
			for _, reading := range c.readings {
				time.Sleep(25 * time.Minute)
				l.Read = func(_ context.Context, withPast bool) ([]Source, []string, error) {
					if reading == nil {
						return nil, nil, nil
					}
					s := *reading
					if !withPast {
						s.Past = nil
					}
					return []Source{s}, nil, nil
				}
				totals, _, _ = l.Refresh(t.Context())
			}
			inEvents := uint64(0)
			for _, e := range l.Events("") {
				inEvents += e.Messages
			}
			if len(totals) != 1 || totals[0].LastHour != c.want || inEvents != c.want {
				t.Errorf("%s: %+v, and %d in events; want %d", name, totals, inEvents, c.want)
			}
		})
	}
}
