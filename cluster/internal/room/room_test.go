//test:package serial
package room

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func queueOf(user, size, awayMs uint64) Holder {
	return Holder{User: user, Size: size, Spare: size, AwayMs: awayMs, AgeMs: awayMs}
}

func historyOf(size uint64) Holder { return Holder{IsHistory: true, Size: size, Spare: size} }

func crowd(users, size, ageMs uint64) (list []Holder) {
	for user := range users {
		list = append(list, queueOf(100+user, size, ageMs))
	}
	return list
}

func TestWhoPays(t *testing.T) {
	fixed := Holder{User: 1, Size: 9000}
	for name, tc := range map[string]struct {
		holders []Holder
		payer   int
	}{
		"the larger user":                      {[]Holder{queueOf(1, 4000, 9), queueOf(2, 5700, 1)}, 1},
		"more sessions bring no more room":     {[]Holder{queueOf(1, 4000, 9), queueOf(2, 1900, 1), queueOf(2, 1900, 3), queueOf(2, 1900, 2)}, 2},
		"a forgotten session, not the history": {[]Holder{historyOf(2300), queueOf(1, 7400, 9)}, 1},
		"the history, not the application":     {[]Holder{historyOf(4000), queueOf(1, 5700, 9)}, 0},
		"a short queue is safe from its user":  {[]Holder{queueOf(1, 100, 9), queueOf(1, 9600, 1)}, 1},
		"a crowd does not outvote one user":    {append([]Holder{queueOf(1, 4610, 1), queueOf(2, 199, 6)}, crowd(24, 200, 5)...), 1},
		"a newcomer may outgrow a crowd":       {append([]Holder{queueOf(1, 176, 1), queueOf(2, 199, 6)}, crowd(46, 201, 5)...), 1},
		"an old queue that is shorter":         {append([]Holder{queueOf(1, 150, 9), queueOf(2, 199, 6)}, crowd(45, 206, 5)...), 1},
		"after one that stops, the others":     {[]Holder{fixed, historyOf(100), queueOf(2, 800, 1)}, 2},
	} {
		a := Account{Limit: 9600, Capacity: 10_000, Holders: tc.holders}
		bill := a.Settle()
		for i, pays := range bill.Pays {
			if (pays > 0) != (i == tc.payer) {
				t.Errorf("%s: %v", name, bill.Pays)
				break
			}
		}
		if bill.Pays == nil {
			t.Errorf("%s: nobody pays for %d", name, a.Used())
		}
	}
}

func TestWorthlessGoesFirst(t *testing.T) {
	a := Account{Limit: 100, Capacity: 100, Holders: []Holder{queueOf(1, 90, 1)}, Worthless: 10}
	if bill := a.Settle(); bill.Purge || bill.Asks(0) {
		t.Errorf("with room: %+v", bill)
	}
	if a.Worthless++; !a.Settle().Purge || a.Settle().Asks(0) {
		t.Errorf("without room: %+v", a.Settle())
	}
}

func TestStoppedHolderLeavesRoom(t *testing.T) {
	a := Account{Limit: 9600, Capacity: 10_000, Holders: []Holder{{User: 1, Size: 9600}, queueOf(2, 50, 1)}}
	if bill := a.Settle(); !bill.Stopped[0] || bill.Asks(1) || a.Left(0) > 0 || a.Left(1) < 140 {
		t.Errorf("%+v; %d and %d are left", bill, a.Left(0), a.Left(1))
	}
}

// shares computes what each holder's user or history is sure of, and what it has, straight from the rule.
func shares(a *Account) (sure, has []uint64) {
	totals := map[uint64]uint64{}
	var histories uint64
	for _, h := range a.Holders {
		if h.IsHistory && h.Size > 0 {
			histories++
		} else if h.Size > 0 {
			totals[h.User] += h.Size
		}
	}
	sizes := slices.Sorted(maps.Values(totals))
	large := min(len(sizes), 4)
	small := len(sizes) - large
	for _, h := range a.Holders {
		switch total := totals[h.User]; {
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
			from, user, away := len(a.Holders), number("user", 1, 2, 3), number("away", 0, 5, 1000)
			switch number("kind", 0, 1, 2, 3) {
			case 0:
				a.Holders = append(a.Holders, queueOf(user, 0, away))
			case 1:
				a.Holders = append(a.Holders, historyOf(0))
			case 2:
				a.Holders = append(a.Holders, slices.Repeat([]Holder{queueOf(user, 0, away)}, 40)...)
			case 3:
				a.Holders = append(a.Holders, crowd(60, 0, away)...)
			}
			groups = append(groups, [2]int{from, len(a.Holders)})
		}
		budget := uint64(1_000_000)
		for range 40 {
			var added uint64
			g := rapid.SampledFrom(groups).Draw(t, "group")
			switch step := number("step", 0, 0, 0, 1, 2, 3); step {
			case 0, 1:
				each := number("size", 10, 1000, 100_000, 500_000) / uint64(g[1]-g[0])
				for i := g[0]; i < g[1]; i++ {
					if h := &a.Holders[i]; step == 0 {
						h.Size, added = h.Size+each, added+each
					} else {
						h.Size = less(h.Size, each)
					}
				}
			case 2:
				budget = number("budget", 0, 300_000, 1_000_000, 3_000_000)
			case 3:
				for i := g[0]; i < g[1]; i++ { // half of it expires
					a.Worthless, a.Holders[i].Size = a.Worthless+a.Holders[i].Size/2, a.Holders[i].Size-a.Holders[i].Size/2
				}
			}
			for i := range a.Holders {
				a.Holders[i].Spare = a.Holders[i].Size
			}
			used := a.Used()
			a.Limit = Tolerate(a.Limit, budget, used-added)
			a.Capacity = a.Limit
			bill := a.Settle()
			sure, has := shares(&a)
			var paid uint64
			for i, pays := range bill.Pays {
				if paid += pays; pays > 0 && has[i] <= sure[i] || bill.Stopped[i] {
					t.Fatalf("%+v pays %d, although it has %d of %d", a.Holders[i], pays, has[i], sure[i])
				}
				a.Holders[i].Size -= pays
			}
			if paid != less(used, a.Limit) || paid > added || paid > 0 && a.Worthless > 0 && !bill.Purge {
				t.Fatalf("%d are paid for %d new ones, with %d of %d; purge: %t", paid, added, used, a.Limit, bill.Purge)
			}
			if bill.Purge {
				a.Worthless = 0
			}
		}
	})
}

// TestEstimatesCostNothing: what is beyond a new limit is measured again, and seems a little larger.
func TestEstimatesCostNothing(t *testing.T) {
	for _, before := range []uint64{0, 1 << 40} {
		a := Account{Limit: Tolerate(before, 1000, 50_000), Holders: []Holder{{Size: 50_500, Spare: 50_500}}}
		if a.Limit = Tolerate(a.Limit, 1000, a.Used()); a.Settle().Asks(0) || a.Limit > 51_000 {
			t.Errorf("after a limit of %d: %+v", before, a)
		}
	}
}

// TestOffset: queues lose whole messages, and together no more of them than the bill needs.
func TestOffset(t *testing.T) {
	for _, test := range []struct {
		name       string
		holding    Holding
		pays, want []uint64
	}{
		{"small debts", Holding{Oldest: 100}, []uint64{30, 30, 30, 30, 30, 30}, []uint64{30, 0, 0, 20, 0, 0}},
		{"the largest debt first", Holding{Oldest: 100}, []uint64{1, 0, 90}, []uint64{0, 0, 90}},
		{"small messages", Holding{Oldest: 10}, []uint64{30, 30}, []uint64{30, 30}},
		{"shared messages", Holding{Oldest: 100, IsShared: true}, []uint64{30, 30}, []uint64{30, 30}},
	} {
		if Offset(test.pays, func(int) *Holding { return &test.holding }); !slices.Equal(test.pays, test.want) {
			t.Errorf("%s: %v, want %v", test.name, test.pays, test.want)
		}
	}
}

func drawHolders(t *rapid.T, most int) []Holder {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Holder {
		h := queueOf(rapid.Uint64Range(0, 70).Draw(t, "user"), rapid.Uint64Range(1, 5000).Draw(t, "size"), rapid.Uint64Range(0, 3).Draw(t, "away"))
		h.Spare, h.IsHistory = h.Size/2*rapid.Uint64Range(0, 2).Draw(t, "spare"), rapid.IntRange(0, 30).Draw(t, "kind") == 30
		return h
	}), 1, most).Draw(t, "holders")
}

// TestHoldersThatCannotPay: nobody gives more than it can, the rest fits unless all have stopped, and Left is safe.
func TestHoldersThatCannotPay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a := Account{Limit: rapid.Uint64Range(0, 20_000).Draw(t, "limit"), Holders: drawHolders(t, 12)}
		a.Capacity = a.Limit + a.Limit/15
		bill, rest, spare := a.Settle(), a.Used(), uint64(0)
		for i, pays := range bill.Pays {
			if pays > a.Holders[i].Spare {
				t.Fatalf("%+v pays %d", a.Holders[i], pays)
			}
			rest, spare = rest-pays, spare+a.Holders[i].Spare-pays
		}
		if rest > a.Capacity && spare > 0 || rest < min(a.Used(), a.Limit) {
			t.Fatalf("%d stay of %d, and %d could go", rest, a.Used(), spare)
		}
		if left := a.Left(0); left > 0 {
			if a.Holders[0].Size += left; a.Settle().Asks(0) {
				t.Fatalf("it must pay after %d", left)
			}
		}
	})
}

// TestSummary: it is bounded and loses nothing, and somebody can pay if anybody could.
func TestSummary(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		holders := slices.Repeat(drawHolders(t, 200), rapid.IntRange(1, 30).Draw(t, "sessions"))
		summary, from := Summarize(holders)
		var want, got Holder
		histories, canPay := 0, false
		for _, h := range holders {
			if want.add(h); h.IsHistory {
				histories++
			}
		}
		for i, h := range summary {
			if got.add(h); from[i] >= 0 && holders[from[i]] != h {
				t.Fatalf("%+v stands for %+v", h, holders[from[i]])
			}
			canPay = canPay || from[i] >= 0 && h.Spare > 0
		}
		if got != want || canPay != (want.Spare > 0) || len(summary) > histories+2*listedUsers*(2*listedQueues+1)+1 {
			t.Fatalf("%d holders have %+v, want %+v; one can pay: %t", len(summary), got, want, canPay)
		}
	})
}
