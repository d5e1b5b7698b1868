package directory

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestTransfers adds shards and moves slots, in any order and with steps that come late or twice. In
// the end all shards have as many slots as the others, and what a client has at a shard is always
// numbered higher than before. Retained messages move too, unless an older build has begun.
func TestTransfers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		founded := rapid.Uint32Range(1, 8).Draw(t, "founded")
		m, index := New(), uint64(0)
		propose := func(p *shoalpb.Proposal) string {
			t.Helper()
			index++
			before := m.FenceNumber()
			results, err := m.Apply(index, &shoalpb.Entry{Format: 12, Proposals: []*shoalpb.Proposal{p}}, nil)
			if err != nil {
				t.Fatal(err)
			}
			if p.Transfer != nil && (m.FenceNumber() > before) != (results[0].Err == "") {
				t.Fatalf("%v: %q, and the fence number went from %d to %d", p, results[0].Err, before, m.FenceNumber())
			}
			return results[0].Err
		}
		members := []*shoalpb.NodeDisk{{Node: "a", Disk: "1"}, {Node: "b", Disk: "1"}, {Node: "c", Disk: "1"}}
		propose(&shoalpb.Proposal{Birth: &shoalpb.Birth{ClusterId: "c", Shards: founded, Version: 12, Members: members}})
		for _, x := range members {
			propose(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: &shoalpb.NodeInfo{Node: x.Node, Disk: x.Disk, Boot: 1, Version: 12}}})
		}
		registers, older := m.RegisterOf("some/topic"), rapid.IntRange(0, 4).Draw(t, "older build") == 0
		step := func(s shoalpb.Transfer_Step, number uint64) string {
			return propose(&shoalpb.Proposal{Transfer: &shoalpb.Transfer{Number: number, Step: s}})
		}
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			count, now := m.Transfers()
			switch rapid.SampledFrom([]string{"add", "begin", "begin", "done", "give up", "late", "restart"}).Draw(t, "step") {
			case "add":
				shards, had := m.Shards()+rapid.Uint32Range(0, 5).Draw(t, "more"), m.Shards()
				if refused := propose(&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: shards}}); (refused == "") != (shards > had && m.additions <= maxAdditions) {
					t.Fatalf("%d shards after %d: %q", shards, had, refused)
				}
				for shard := had + 1; shard <= m.Shards(); shard++ {
					if p := m.Placed(shard); len(p.Replicas) != 3 || p.check() != "" || p.Before <= m.Placed(had).Before || m.SlotsOf(shard)[0] != 0 {
						t.Fatalf("shard %d: %+v", shard, p)
					}
				}
			case "begin":
				if next := m.PlanTransfer(rapid.IntRange(1, 200).Draw(t, "most")); next != nil {
					next.Retained = next.Retained && !older
					if refused := propose(&shoalpb.Proposal{Transfer: next}); refused != "" {
						t.Fatal(refused)
					}
				}
			case "done":
				if refused := step(shoalpb.Transfer_STEP_DONE, count); (refused == "") != (now != nil) {
					t.Fatalf("with %v under way: %q", now, refused)
				}
				if now != nil && m.SlotsOf(now.To)[now.Slots[0]/8]&(1<<(now.Slots[0]%8)) == 0 {
					t.Fatalf("shard %d has not got slot %d", now.To, now.Slots[0])
				}
			case "give up":
				before := slices.Clone(m.slots)
				if step(shoalpb.Transfer_STEP_GIVEN_UP, count); !slices.Equal(m.slots, before) {
					t.Fatal("a transfer that was given up has moved slots")
				}
			case "late":
				if step(shoalpb.Transfer_STEP_DONE, count+1) == "" || count > 0 && step(shoalpb.Transfer_STEP_DONE, count-1) == "" {
					t.Fatal("a step of another transfer was taken")
				}
			case "restart":
				f := newFile()
				if err := f.checkpoint(m.Freeze(), func(page func()) { page() }); err != nil {
					t.Fatal(err)
				}
				before := m.Digest()
				if m = f.restored(t); m.Digest() != before {
					t.Fatal("the directory is another one after a restart")
				}
			}
		}
		if count, now := m.Transfers(); now != nil {
			step(shoalpb.Transfer_STEP_DONE, count)
		}
		for next := m.PlanTransfer(Slots); next != nil; next = m.PlanTransfer(Slots) {
			next.Retained = next.Retained && !older
			if refused := propose(&shoalpb.Proposal{Transfer: next}); refused != "" {
				t.Fatal(refused)
			}
			step(shoalpb.Transfer_STEP_DONE, next.Number)
		}
		has := make([]int, m.Shards()+1)
		for slot := range Slots {
			has[m.ShardOfSlot(slot)]++
		}
		if most, least := slices.Max(has[1:]), slices.Min(has[1:]); most-least > 1 {
			t.Fatalf("the shards have %v slots", has[1:])
		}
		if count, _ := m.Transfers(); count > 0 && !older {
			registers = m.ShardOfSlot(RegisterSlot("some/topic"))
			if m.Moves() != count {
				t.Fatalf("%d of %d transfers are over", m.Moves(), count)
			}
		}
		if now := m.RegisterOf("some/topic"); now != registers || !slices.Contains(m.Registers(), now) {
			t.Fatalf("a retained message is in shard %d, want %d", now, registers)
		}
	})
}

// TestParts: shards that were added take no part of the limits from the others before they have slots.
func TestParts(t *testing.T) {
	x := New()
	for slot := range Slots {
		x.slots = append(x.slots, uint32(slot%3)+1)
	}
	for step, want := range [][]uint64{{3, 3, 3}, {3, 3, 3, 6, 6, 6}, {6, 3, 3, 6, 6, 6}} {
		x.placement = make([]Placement, len(want))
		for slot := 0; step == 2 && slot < Slots; slot += 6 {
			x.slots[slot] = 4
		}
		for i, parts := range want {
			if got := x.Parts(uint32(i + 1)); got != parts {
				t.Errorf("step %d: shard %d has one of %d parts, want %d", step, i+1, got, parts)
			}
		}
	}
}
