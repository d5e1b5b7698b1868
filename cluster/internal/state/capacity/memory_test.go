package capacity

import (
	"slices"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestMemoryPlanner follows one of three shards that may have 96,000 entries together. -1 is a shard that gives no answer.
func TestMemoryPlanner(t *testing.T) {
	const total, part = 96_000, 32_000
	type step struct {
		used            uint64
		others          [2]int
		fence           uint64
		moving          bool
		budget, reclaim uint64
	}
	for name, steps := range map[string][]step{
		"it borrows as it grows": {
			{used: 10_000, budget: part}, {used: 30_000, budget: 60_000}, {used: 50_000, others: [2]int{1000, 5000}, budget: 90_000},
		},
		"it gives back what others grow by": {
			{used: 90_000, budget: total},
			{used: 90_000, others: [2]int{16_000}, budget: 80_000, reclaim: 15_000},
			{used: 75_000, others: [2]int{16_000}, budget: 80_000},
			{used: 75_000, others: [2]int{16_000, 32_000}, budget: 48_000, reclaim: maxReclaim},
			{used: 75_000 - maxReclaim, others: [2]int{16_000, 32_000}, budget: 48_000, reclaim: 30_000 - maxReclaim},
		},
		"also after a shard was silent": {
			{used: 90_000, budget: total}, {used: 90_000, others: [2]int{-1}, budget: total},
			{used: 90_000, others: [2]int{16_000}, budget: 80_000, reclaim: 15_000},
		},
		"it takes from a larger one, in steps, up to an equal part": {
			{used: 20_000, others: [2]int{90_000}, budget: 22_000}, {used: 40_000, others: [2]int{50_000}, budget: 48_000},
		},
		"a lower limit deletes nothing": {
			{used: 200_000, budget: total}, {used: 200_000, others: [2]int{5000, 1000}, budget: 90_000},
		},
		"nor does a shard that answers late": {
			{used: 90_000, others: [2]int{-1}, budget: total}, {used: 90_000, others: [2]int{90_000}, budget: 22_000},
		},
		"nor do sessions that move": {
			{used: 90_000, budget: total},
			{used: 90_000, others: [2]int{90_000}, moving: true, budget: total},
			{used: 90_000, others: [2]int{0, 6000}, budget: 90_000},
			{used: 90_000, others: [2]int{6000, 0}, fence: 1, budget: 90_000},
		},
	} {
		var p MemoryPlanner
		budget := uint64(part)
		for i, s := range steps {
			others := OtherShards{Used: make([]*uint64, 2), Fence: s.fence}
			for k, n := range s.others {
				if used := uint64(n); n >= 0 {
					others.Used[k] = &used
				}
			}
			got := p.Next(Memory{Total: total, Part: part, Used: s.used, Budget: budget, IsMoving: s.moving}, others)
			if got != nil && got.Queued == budget && got.Reclaim == 0 {
				t.Errorf("%s, step %d: a proposal changes nothing", name, i)
			}
			if got != nil {
				budget = got.Queued
			}
			if budget != s.budget || got.GetReclaim() != s.reclaim {
				t.Errorf("%s, step %d: budget %d, reclaims %d; want %d, %d", name, i, budget, got.GetReclaim(), s.budget, s.reclaim)
			}
		}
	}
}

// TestOwnerGetsFourFifthsOfAllShards: each shard alone sees an owner that has less than is free.
func TestOwnerGetsFourFifthsOfAllShards(t *testing.T) {
	const total, shards = 60_000, 6
	for each, want := range map[uint64]uint64{4000: 0, 6000: 8000, 8000: 8000, 9000: 9000} {
		owners := []*shoalpb.OwnerEntries{{Owner: 7, Entries: each}}
		others := OtherShards{Used: slices.Repeat([]*uint64{&each}, shards-1), Owners: slices.Repeat([][]*shoalpb.OwnerEntries{owners}, shards-1)}
		budget := new(MemoryPlanner).Next(Memory{Total: total, Part: total / shards, Used: each, Budget: 1, Owners: owners}, others)
		if got := entriesOf(budget.Owners, 7); got != want {
			t.Errorf("with %d in each shard it may have %d, want %d", each, got, want)
		}
	}
}
