package queue

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
)

// numbered is an entry as a client would know it.
type numbered struct {
	seq      uint64
	payload  string
	released bool
}

// numbers is a queue with a plain list of what is in it.
type numbers struct {
	*fixture
	t      *rapid.T
	list   []numbered // unfinished entries, the oldest first
	pushed int
	// fresh is the lowest number that a new entry may have: the client may have seen those below it.
	fresh uint64
}

func (x *numbers) push() {
	x.pushed++
	e := numbered{seq: x.s.NextSeq, payload: fmt.Sprint(x.pushed)}
	if x.fixture.push(e.payload, Ref{Flag: 2}); e.seq < x.fresh {
		x.t.Fatalf("a new entry has the number %d, and the client may have seen those below %d", e.seq, x.fresh)
	}
	x.list = append(x.list, e)
}

// finish finishes the entry at a place of the list.
func (x *numbers) finish(place int) {
	x.s.Finish(x.pool, x.list[place].seq)
	x.list = slices.Delete(x.list, place, place+1)
}

// closeHoles may give unsent entries other numbers. Their order stays.
func (x *numbers) closeHoles() {
	x.s.CloseHoles(x.pool)
	seq := uint64(0)
	for i := range x.list {
		e := &x.list[i]
		if seq, _ = x.s.Next(seq+1, false); seq == e.seq {
			continue
		}
		if e.seq <= x.s.SentHi || e.seq < x.fresh || seq < x.fresh || seq > e.seq {
			x.t.Fatalf("entry %d, of which up to %d may have been sent, has the number %d now", e.seq, x.s.SentHi, seq)
		}
		e.seq = seq
	}
}

// check compares the queue with the list.
func (x *numbers) check() {
	if err := x.s.Check(x.pool); err != nil {
		x.t.Fatal(err)
	}
	sent := 0
	ids := map[uint16]uint64{}
	for _, e := range x.list {
		r := x.s.Find(e.seq)
		if r == nil || string(r.Body.Message.Payload) != e.payload || (r.Flag&Released != 0) != e.released {
			x.t.Fatalf("entry %+v is %+v", e, r)
		}
		if e.seq > x.s.SentHi {
			continue
		}
		sent++
		if other := ids[mqtt.PacketID(e.seq)]; other > 0 {
			x.t.Fatalf("entries %d and %d may have been sent with the same Packet Identifier", other, e.seq)
		}
		ids[mqtt.PacketID(e.seq)] = e.seq
	}
	if n, _ := x.s.Sent(); n != sent || x.s.Len() != len(x.list) {
		x.t.Fatalf("%d of %d entries count as sent, want %d of %d", n, x.s.Len(), sent, len(x.list))
	}
	seq, r := x.s.OldestUnsent()
	if sent == len(x.list) != (r == nil) || r != nil && seq != x.list[sent].seq {
		x.t.Fatalf("the oldest unsent entry is %d, after %d that were sent", seq, sent)
	}
}

// TestNumbersBelongToMessages does random things to a queue. A client knows a message by its number. So an entry that may
// have been sent keeps its number, no two of them share a Packet Identifier, and no new entry has a number that the
// client may have seen, also if the queue comes from a backup.
func TestNumbersBelongToMessages(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		x := &numbers{fixture: newFixture(rapid.IntRange(1, 70).Draw(t, "segment"), rapid.IntRange(1, 20).Draw(t, "unrowed")), t: t}
		if rapid.Bool().Draw(t, "from a backup") {
			for range rapid.IntRange(0, 100).Draw(t, "entries") {
				x.s.NextSeq += uint64(rapid.IntRange(0, 3).Draw(t, "gap") / 3 * 50)
				x.push()
			}
			x.fresh = x.s.NextSeq + uint64(rapid.IntRange(0, 40_000).Draw(t, "skipped"))
			x.s.Resume(x.fresh, uint64(rapid.IntRange(0, 200).Draw(t, "sent")))
		}
		x.check()
		for range rapid.IntRange(1, 100).Draw(t, "steps") {
			before := x.s.SentHi
			switch step := rapid.IntRange(0, 10).Draw(t, "step"); {
			case step < 3:
				for range rapid.SampledFrom([]int{1, 1, 5, 80}).Draw(t, "more") {
					x.push()
				}
			case step < 5:
				x.file.Touch(x.s)
				x.s.Advance(uint16(rapid.IntRange(0, 50).Draw(t, "window")), rapid.IntRange(0, 50).Draw(t, "acked"))
			case len(x.list) == 0:
			case step < 7:
				x.finish(rapid.IntRange(0, len(x.list)-1).Draw(t, "finished"))
			case step == 7:
				if e := &x.list[rapid.IntRange(0, len(x.list)-1).Draw(t, "released")]; e.seq <= x.s.SentHi {
					x.s.Release(x.pool, e.seq)
					e.released = true
				}
			case step == 8: // a connection has ended
				highest := uint64(0)
				for _, e := range x.list {
					if e.released {
						highest = e.seq
					}
				}
				x.file.Touch(x.s)
				sent := uint64(rapid.IntRange(0, int(x.s.NextSeq)).Draw(t, "really sent"))
				if x.s.Recede(sent); x.s.SentHi > max(sent, highest, x.s.OpenSentHi) && highest <= sent || x.s.SentHi < highest {
					t.Fatalf("%d were sent, %d is released, and up to %d may have been sent", sent, highest, x.s.SentHi)
				}
				before = min(before, x.s.SentHi)
				x.s.OpenSentHi = x.s.SentHi
			default: // the queue is full: old messages go for new ones
				for range rapid.IntRange(1, 100).Draw(t, "dropped") {
					seq, r := x.s.OldestUnsent()
					if r == nil {
						break
					}
					x.finish(slices.IndexFunc(x.list, func(e numbered) bool { return e.seq == seq }))
				}
				x.closeHoles()
			}
			if x.s.SentHi < before {
				t.Fatalf("up to %d entries may have been sent, before %d", x.s.SentHi, before)
			}
			x.check()
		}
	})
}

// TestRowsOfAnyEntries: an entry comes back from its row with everything that the client will get, whatever the entries
// before it are.
func TestRowsOfAnyEntries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := newFixture(SegmentRefs, RowRefs)
		var want []string
		text := func(seq, number uint64, from *Origin, flag Flag) string {
			return fmt.Sprint(seq, " ", number, " ", from.List(), from.Text(), " ", flag)
		}
		for range rapid.IntRange(1, 20).Draw(t, "entries") {
			r := Ref{Flag: Flag(rapid.IntRange(0, 2).Draw(t, "qos")) | Retain*Flag(rapid.IntRange(0, 1).Draw(t, "retain"))}
			if ids := rapid.SliceOfN(rapid.Uint32Range(1, 1<<28-1), 0, 2).Draw(t, "identifiers"); len(ids) > 0 {
				r.From = &Origin{IDs: ids}
			}
			if rapid.Bool().Draw(t, "shared") {
				r.From = &Origin{IDs: r.From.List(), Share: rapid.SampledFrom([]string{"$share/g/a", "$share/g/a\x00c", "$share/h/a"}).Draw(t, "share")}
			}
			f.s.NextSeq += uint64(rapid.SampledFrom([]int{0, 0, 1, 40_000}).Draw(t, "gap"))
			seq := f.s.NextSeq
			f.push("m", r)
			want = append(want, text(seq, f.s.Find(seq).Body.Seq, r.From, r.Flag))
		}
		used := 0
		b, shares, _ := f.s.Record(func(*body.Body) { used++ }, true)
		var got []string
		if err := Decode(b, shares, func(seq, number uint64, from *Origin, flag Flag) bool {
			got = append(got, text(seq, number, from, flag))
			return true
		}); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(got, want) || used != len(want) {
			t.Fatalf("%q became %q, with %d messages", want, got, used)
		}
		for n := range b { // an incomplete row is noticed, or has the entries before
			count := 0
			if err := Decode(b[:n], shares, func(uint64, uint64, *Origin, Flag) bool { count++; return true }); err == nil && count >= len(want) {
				t.Fatalf("%d of %d bytes have all entries", n, len(b))
			}
		}
	})
}
