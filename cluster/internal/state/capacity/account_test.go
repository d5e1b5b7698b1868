//test:package serial
package capacity

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func queueOf(user, size, awayMs uint64) Usage {
	return Usage{Owner: user, Size: size, Evictable: size, AwayMs: awayMs, AgeMs: awayMs}
}

func historyOf(size uint64) Usage { return Usage{IsHistory: true, Size: size, Evictable: size} }

func crowd(users, size, ageMs uint64) (list []Usage) {
	for user := range users {
		list = append(list, queueOf(100+user, size, ageMs))
	}
	return list
}

func TestWhoIsEvicted(t *testing.T) {
	fixed := Usage{Owner: 1, Size: 9000}
	for name, tc := range map[string]struct {
		usages []Usage
		victim int
	}{
		"the larger user":                      {[]Usage{queueOf(1, 4000, 9), queueOf(2, 5700, 1)}, 1},
		"more sessions bring no more room":     {[]Usage{queueOf(1, 4000, 9), queueOf(2, 1900, 1), queueOf(2, 1900, 3), queueOf(2, 1900, 2)}, 2},
		"a forgotten session, not the history": {[]Usage{historyOf(2300), queueOf(1, 7400, 9)}, 1},
		"the history, not the application":     {[]Usage{historyOf(4000), queueOf(1, 5700, 9)}, 0},
		"a short queue is safe from its user":  {[]Usage{queueOf(1, 100, 9), queueOf(1, 9600, 1)}, 1},
		"a crowd does not outvote one user":    {append([]Usage{queueOf(1, 4610, 1), queueOf(2, 199, 6)}, crowd(24, 200, 5)...), 1},
		"a newcomer may outgrow a crowd":       {append([]Usage{queueOf(1, 176, 1), queueOf(2, 199, 6)}, crowd(46, 201, 5)...), 1},
		"an old queue that is shorter":         {append([]Usage{queueOf(1, 150, 9), queueOf(2, 199, 6)}, crowd(45, 206, 5)...), 1},
		"after one that stops, the others":     {[]Usage{fixed, historyOf(100), queueOf(2, 800, 1)}, 2},
	} {
		a := Account{Limit: 9600, Capacity: 10_000, Usages: tc.usages}
		evictions := a.Evict()
		for i, amount := range evictions.Amounts {
			if (amount > 0) != (i == tc.victim) {
				t.Errorf("%s: %v", name, evictions.Amounts)
				break
			}
		}
		if evictions.Amounts == nil {
			t.Errorf("%s: nothing is evicted of %d", name, a.Used())
		}
	}
}

func TestWorthlessGoesFirst(t *testing.T) {
	a := Account{Limit: 100, Capacity: 100, Usages: []Usage{queueOf(1, 90, 1)}, Worthless: 10}
	if evictions := a.Evict(); evictions.Purge || evictions.Hits(0) {
		t.Errorf("with room: %+v", evictions)
	}
	if a.Worthless++; !a.Evict().Purge || a.Evict().Hits(0) {
		t.Errorf("without room: %+v", a.Evict())
	}
}

func TestStoppedQueueLeavesSpace(t *testing.T) {
	a := Account{Limit: 9600, Capacity: 10_000, Usages: []Usage{{Owner: 1, Size: 9600}, queueOf(2, 50, 1)}}
	if evictions := a.Evict(); !evictions.Stopped[0] || evictions.Hits(1) || a.Left(0) > 0 || a.Left(1) < 140 {
		t.Errorf("%+v; %d and %d are left", evictions, a.Left(0), a.Left(1))
	}
}

// shares computes what each usage's owner or history is sure of, and what it has, straight from the rule.
func shares(a *Account) (sure, has []uint64) {
	totals := map[uint64]uint64{}
	var histories uint64
	for _, h := range a.Usages {
		if h.IsHistory && h.Size > 0 {
			histories++
		} else if h.Size > 0 {
			totals[h.Owner] += h.Size
		}
	}
	sizes := slices.Sorted(maps.Values(totals))
	large := min(len(sizes), 4)
	small := len(sizes) - large
	for _, h := range a.Usages {
		switch total := totals[h.Owner]; {
		case h.IsHistory:
			sure, has = append(sure, a.Limit/4/max(histories, 1)), append(has, h.Size)
		case small == 0:
			sure, has = append(sure, a.Limit/4*2/uint64(max(large, 1))), append(has, total)
		case total > sizes[small-1]:
			sure, has = append(sure, a.Limit/4*2/4), append(has, total)
		default: // or the last of the large ones
			sure, has = append(sure, min(a.Limit/4/uint64(small), a.Limit/4*2/4)), append(has, total)
		}
	}
	return sure, has
}

// TestPlant lets applications, fleets, histories and forgotten sessions grow and drain while the room jumps.
func TestPlant(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		number := func(label string, of ...uint64) uint64 { return rapid.SampledFrom(of).Draw(t, label) }
		var a Account
		var groups [][2]int // holders that get the same messages
		for range rapid.IntRange(1, 6).Draw(t, "neighbours") {
			from, user, away := len(a.Usages), number("user", 1, 2, 3), number("away", 0, 5, 1000)
			switch number("kind", 0, 1, 2, 3) {
			case 0:
				a.Usages = append(a.Usages, queueOf(user, 0, away))
			case 1:
				a.Usages = append(a.Usages, historyOf(0))
			case 2:
				a.Usages = append(a.Usages, slices.Repeat([]Usage{queueOf(user, 0, away)}, 40)...)
			case 3:
				a.Usages = append(a.Usages, crowd(60, 0, away)...)
			}
			groups = append(groups, [2]int{from, len(a.Usages)})
		}
		budget := uint64(1_000_000)
		for range 40 {
			var added uint64
			g := rapid.SampledFrom(groups).Draw(t, "group")
			switch step := number("step", 0, 0, 0, 1, 2, 3); step {
			case 0, 1:
				each := number("size", 10, 1000, 100_000, 500_000) / uint64(g[1]-g[0])
				for i := g[0]; i < g[1]; i++ {
					if h := &a.Usages[i]; step == 0 {
						h.Size, added = h.Size+each, added+each
					} else {
						h.Size = less(h.Size, each)
					}
				}
			case 2:
				budget = number("budget", 0, 300_000, 1_000_000, 3_000_000)
			case 3:
				for i := g[0]; i < g[1]; i++ { // half of it expires
					a.Worthless, a.Usages[i].Size = a.Worthless+a.Usages[i].Size/2, a.Usages[i].Size-a.Usages[i].Size/2
				}
			}
			for i := range a.Usages {
				a.Usages[i].Evictable = a.Usages[i].Size
			}
			used := a.Used()
			a.Limit = tolerate(a.Limit, budget, used-added)
			a.Capacity = a.Limit
			evictions := a.Evict()
			sure, has := shares(&a)
			var evicted uint64
			for i, amount := range evictions.Amounts {
				if evicted += amount; amount > 0 && has[i] <= sure[i] || evictions.Stopped[i] {
					t.Fatalf("%+v loses %d, although it has %d of %d", a.Usages[i], amount, has[i], sure[i])
				}
				a.Usages[i].Size -= amount
			}
			if evicted != less(used, a.Limit) || evicted > added || evicted > 0 && a.Worthless > 0 && !evictions.Purge {
				t.Fatalf("%d are evicted for %d new ones, with %d of %d; purge: %t", evicted, added, used, a.Limit, evictions.Purge)
			}
			if evictions.Purge {
				a.Worthless = 0
			}
		}
	})
}

// TestEstimatesCostNothing: what is beyond a new limit is measured again, and seems a little larger.
func TestEstimatesCostNothing(t *testing.T) {
	for _, before := range []uint64{0, 1 << 40} {
		a := Account{Limit: tolerate(before, 1000, 50_000), Usages: []Usage{{Size: 50_500, Evictable: 50_500}}}
		if a.Limit = tolerate(a.Limit, 1000, a.Used()); a.Evict().Hits(0) || a.Limit > 51_000 {
			t.Errorf("after a limit of %d: %+v", before, a)
		}
	}
}

// TestOffset: queues lose whole messages, and together no more of them than is needed.
func TestOffset(t *testing.T) {
	for _, test := range []struct {
		name         string
		holding      Holding
		amount, want []uint64
	}{
		{"small amounts", Holding{Oldest: 100}, []uint64{30, 30, 30, 30, 30, 30}, []uint64{30, 0, 0, 20, 0, 0}},
		{"the largest amount first", Holding{Oldest: 100}, []uint64{1, 0, 90}, []uint64{0, 0, 90}},
		{"small messages", Holding{Oldest: 10}, []uint64{30, 30}, []uint64{30, 30}},
		{"shared messages", Holding{Oldest: 100, IsShared: true}, []uint64{30, 30}, []uint64{30, 30}},
	} {
		if offset(test.amount, slices.Repeat([]Source{{Holding: test.holding}}, len(test.amount))); !slices.Equal(test.amount, test.want) {
			t.Errorf("%s: %v, want %v", test.name, test.amount, test.want)
		}
	}
}

func drawUsages(t *rapid.T, most int) []Usage {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Usage {
		h := queueOf(rapid.Uint64Range(0, 70).Draw(t, "user"), rapid.Uint64Range(1, 5000).Draw(t, "size"), rapid.Uint64Range(0, 3).Draw(t, "away"))
		h.Evictable, h.IsHistory = h.Size/2*rapid.Uint64Range(0, 2).Draw(t, "spare"), rapid.IntRange(0, 30).Draw(t, "kind") == 30
		return h
	}), 1, most).Draw(t, "usages")
}

// TestUsagesThatCannotShrink: nobody gives more than it can, the rest fits unless all have stopped, and Left is safe.
func TestUsagesThatCannotShrink(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a := Account{Limit: rapid.Uint64Range(0, 20_000).Draw(t, "limit"), Usages: drawUsages(t, 12)}
		a.Capacity = a.Limit + a.Limit/15
		evictions, rest, spare := a.Evict(), a.Used(), uint64(0)
		for i, amount := range evictions.Amounts {
			if amount > a.Usages[i].Evictable {
				t.Fatalf("%+v loses %d", a.Usages[i], amount)
			}
			rest, spare = rest-amount, spare+a.Usages[i].Evictable-amount
		}
		if rest > a.Capacity && spare > 0 || rest < min(a.Used(), a.Limit) {
			t.Fatalf("%d stay of %d, and %d could go", rest, a.Used(), spare)
		}
		if left := a.Left(0); left > 0 {
			if a.Usages[0].Size += left; a.Evict().Hits(0) {
				t.Fatalf("it is hit after %d", left)
			}
		}
	})
}

// TestSummary: it is bounded and loses nothing, and it lists something evictable if there is any.
func TestSummary(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		usages := slices.Repeat(drawUsages(t, 200), rapid.IntRange(1, 30).Draw(t, "sessions"))
		summary, from := summarize(usages)
		var want, got Usage
		histories, isEvictable := 0, false
		for _, h := range usages {
			if want.add(h); h.IsHistory {
				histories++
			}
		}
		for i, h := range summary {
			if got.add(h); from[i] >= 0 && usages[from[i]] != h {
				t.Fatalf("%+v stands for %+v", h, usages[from[i]])
			}
			isEvictable = isEvictable || from[i] >= 0 && h.Evictable > 0
		}
		if got != want || isEvictable != (want.Evictable > 0) || len(summary) > histories+2*listedOwners*(2*listedQueues+1)+1 {
			t.Fatalf("%d usages have %+v, want %+v; one is evictable: %t", len(summary), got, want, isEvictable)
		}
	})
}
