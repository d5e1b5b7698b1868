package queue

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile/statefiletest"
)

// TestOpenEntriesKeepTheirIdentifiers: a queue jumps from one round of identifiers to the next, with entries left open. The
// window is always filled, sent entries keep their numbers and share no identifier, and a replica that restarts from its
// rows computes the same numbers.
func TestOpenEntriesKeepTheirIdentifiers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		segment, inline := rapid.IntRange(1, 70).Draw(t, "segment"), rapid.IntRange(1, 20).Draw(t, "inline")
		f, steady, file := newFixture(segment, inline), newFixture(SegmentRefs, RowRefs), statefiletest.Rows{}
		both := func(do func(*fixture)) {
			for _, x := range []*fixture{f, steady} {
				x.file.Touch(x.s)
				do(x)
			}
		}
		var payloads []string
		sentAs, pushed := map[string]uint64{}, 0
		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			switch step := rapid.IntRange(0, 6).Draw(t, "step"); {
			case step < 2:
				r := Ref{Flag: 1, From: rapid.SampledFrom([]*Origin{nil, {Share: "$share/g/t"}}).Draw(t, "from")}
				for range rapid.SampledFrom([]int{1, 5, 5, 70}).Draw(t, "more") {
					pushed++
					payloads = append(payloads, fmt.Sprint(pushed))
					both(func(x *fixture) { x.push(fmt.Sprint(pushed), r) })
				}
			case step == 2:
				skipped := packetIDs - f.s.NextSeq%packetIDs + uint64(rapid.IntRange(0, 20).Draw(t, "into the round"))
				both(func(x *fixture) { x.s.NextSeq += skipped })
			case step < 5:
				open := rapid.IntRange(0, 8).Draw(t, "every nth stays open")
				for seq, r := f.s.Next(0, false); r != nil && seq <= f.s.SentHi; seq, r = f.s.Next(seq+1, false) {
					if payload := string(r.Body.Message.Payload); open == 0 || seq%uint64(open) != 0 {
						payloads = slices.DeleteFunc(payloads, func(p string) bool { return p == payload })
						both(func(x *fixture) { x.s.Finish(x.pool, seq) })
					}
				}
			default:
				both(func(*fixture) {})
				if err := f.save(file); err != nil {
					t.Fatal(err)
				}
				got, err := restore(file, segment, inline)
				if err != nil || got.text() != f.text() {
					t.Fatalf("the rows do not have the queue: %v", err)
				}
				if step == 6 {
					got.bodies.Restore(1 << 30).SetLastSeq(f.bodies.LastSeq())
					f = got
				}
			}
			both(func(x *fixture) { x.s.AdvancePast(x.pool, 1, 0, MinSendable, 1<<20, true) })
			if err := f.s.Check(f.pool); err != nil || f.text() != steady.text() {
				t.Fatalf("%v; the replicas have\n%s\n%s", err, f.text(), steady.text())
			}
			if sent, _ := f.s.Sent(); sent != min(len(payloads), MinSendable) {
				t.Fatalf("%d of %d entries may be sent", sent, len(payloads))
			}
			seq, ids := uint64(0), map[uint16]bool{}
			for _, want := range payloads {
				var r *Ref
				if seq, r = f.s.Next(seq+1, false); string(r.Body.Message.Payload) != want {
					t.Fatalf("entry %d is not message %s", seq, want)
				}
				if seq > f.s.SentHi {
					continue
				}
				if was := sentAs[want]; was != 0 && was != seq || ids[mqtt.PacketID(seq)] {
					t.Fatalf("entry %d was %d, or its identifier is in use", seq, was)
				}
				sentAs[want], ids[mqtt.PacketID(seq)] = seq, true
			}
		}
	})
}

// TestFewFreeIdentifiersAreNotSought: with most identifiers in flight, a queue waits instead of spreading its numbers.
func TestFewFreeIdentifiersAreNotSought(t *testing.T) {
	f := filled(packetIDs + 10)
	advance := func() { f.s.AdvancePast(f.pool, packetIDs, 0, 1<<16, 1<<30, true) }
	advance()
	f.s.Finish(f.pool, 2)
	if advance(); f.s.SentHi != packetIDs || f.s.NextSeq != packetIDs+11 {
		t.Errorf("up to %d may be sent, and the next number is %d", f.s.SentHi, f.s.NextSeq)
	}
}
