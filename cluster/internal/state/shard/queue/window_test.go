package queue

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile/statefiletest"
)

// filled is a session with n queued messages of one byte.
func filled(n int) *fixture {
	f := newFixture(SegmentRefs, RowRefs)
	for range n {
		f.push("m", Ref{Flag: 1})
	}
	return f
}

// TestIdentifiersAreUnique: while an entry is unfinished, none with the same Packet Identifier may be
// sent, however many others the client has acknowledged.
func TestIdentifiersAreUnique(t *testing.T) {
	const all = 70_000
	f := filled(all)
	if !f.s.Advance(65535, 0) {
		t.Fatal("nothing may be sent")
	}
	first := mqtt.PacketID(1)
	if next := mqtt.PacketID(f.s.SentHi + 1); next != first {
		t.Fatalf("up to %d may be sent; the next one has the identifier %d", f.s.SentHi, next)
	}
	for seq := uint64(2); seq <= 1000; seq++ {
		f.s.Finish(f.pool, seq)
	}
	if f.s.Advance(65535, 0) {
		t.Errorf("up to %d may be sent, and 1 is not finished", f.s.SentHi)
	}
	f.s.Finish(f.pool, 1)
	if !f.s.Advance(65535, 0) || mqtt.PacketID(f.s.SentHi+1) != mqtt.PacketID(f.s.First()) {
		t.Errorf("from %d to %d may be sent", f.s.First(), f.s.SentHi)
	}
	if err := f.s.Check(f.pool); err != nil {
		t.Error(err)
	}
}

// TestWindow: the node of a client gets twice as many messages as the client takes at a time, so that the
// client never waits for a commit, and always enough to keep the connection busy.
func TestWindow(t *testing.T) {
	for window, want := range map[uint16]int{1: MinSendable, MinSendable / 2: MinSendable, MinSendable/2 + 1: MinSendable + 2, 100: 200, 1000: 300} {
		f := filled(300)
		f.s.Advance(window, 0)
		if sent, bytes := f.s.Sent(); sent != want || bytes != want || f.s.SentHi != uint64(want) {
			t.Errorf("a window of %d: %d entries, %d bytes may be sent, want %d", window, sent, bytes, want)
		}
		if f.s.Advance(window, 0) {
			t.Errorf("a window of %d: more may be sent, although none is finished", window)
		}
		seq, r := f.s.OldestUnsent()
		if want == 300 {
			if r != nil {
				t.Errorf("a window of %d: %d is unsent", window, seq)
			}
			continue
		}
		if seq != uint64(want)+1 {
			t.Errorf("a window of %d: the oldest unsent entry is %d", window, seq)
		}
		f.s.Finish(f.pool, 3)
		if !f.s.Advance(window, 0) || f.s.SentHi != uint64(want)+1 {
			t.Errorf("a window of %d: one is finished, and up to %d may be sent", window, f.s.SentHi)
		}
	}
}

// TestFastClient: a client that has acknowledged many messages at once is sent more than others, but
// never without bounds. This holds for no message that another member of a Shared Subscription could
// get instead.
func TestFastClient(t *testing.T) {
	for _, tc := range []struct{ acked, size, shared, want int }{
		{acked: 10, want: MinSendable},
		{acked: 100, want: 400},
		{acked: 1000, want: MaxSendable},
		{acked: 1000, size: 1024, want: MaxSendableBytes / 1024},
		{acked: 1000, size: MaxSendableBytes / 32, want: MinSendable},
		{acked: 1000, shared: 10, want: MaxSendable},
		{acked: 1000, shared: 201, want: 200},
	} {
		f := newFixture(SegmentRefs, RowRefs)
		for i := range 2 * MaxSendable {
			r := Ref{Flag: 1}
			if i+1 == tc.shared {
				r.From = &Origin{Share: "$share/g/t"}
			}
			f.push(strings.Repeat("m", max(tc.size, 1)), r)
		}
		f.s.Advance(1, tc.acked)
		if sent, _ := f.s.Sent(); sent != tc.want || f.s.SentHi != uint64(tc.want) {
			t.Errorf("%+v: %d may be sent, up to %d", tc, sent, f.s.SentHi)
		}
		if err := f.s.Check(f.pool); err != nil {
			t.Error(err)
		}
	}
}

// TestNumbersAreUsedAgain: a connected client that reads nothing loses its oldest unsent messages. Its queue
// must not grow with each of them.
func TestNumbersAreUsedAgain(t *testing.T) {
	f := filled(100)
	f.s.Advance(1, 0)
	sent := f.s.SentHi
	for i := range 10_000 {
		f.push(fmt.Sprint(i), Ref{Flag: 1})
		seq, _ := f.s.OldestUnsent()
		f.s.Finish(f.pool, seq)
		f.s.CloseHoles(f.pool)
	}
	if unsent := uint64(f.s.Len()) - sent; f.s.NextSeq > sent+unsent+2*minHoles || len(f.s.entries.segments) > 5 {
		t.Errorf("%d entries reach up to %d, in %d segments", f.s.Len(), f.s.NextSeq, len(f.s.entries.segments))
	}
	seq, r := f.s.OldestUnsent()
	if seq <= sent || string(r.Body.Message.Payload) != "9964" {
		t.Errorf("the oldest unsent entry is %d, %v", seq, r.Body.Message)
	}
	if err := f.s.Check(f.pool); err != nil {
		t.Error(err)
	}
}

// TestNumbersAfterABackup: a client may have got messages after the backup that its session was loaded from was
// taken. It would take a new message with the Packet Identifier of such a QoS 2 message for a repeat, and
// nobody would get it. So no new message gets such a number, however many are dropped from a full queue.
func TestNumbersAfterABackup(t *testing.T) {
	const loaded, next = 100, 30_000
	f, file := filled(loaded), statefiletest.Rows{}
	f.s.Resume(next, 10)
	if sent, bytes := f.s.Sent(); sent != 10 || bytes != 10 {
		t.Errorf("%d entries, %d bytes may have been sent", sent, bytes)
	}
	for i := range 500 {
		seq, _ := f.s.OldestUnsent()
		f.s.Finish(f.pool, seq)
		f.s.CloseHoles(f.pool)
		if f.push("new", Ref{Flag: 2}); f.s.NextSeq <= next {
			t.Fatalf("after %d messages, a new one has the number %d", i, f.s.NextSeq-1)
		}
		if err := f.s.Check(f.pool); err != nil {
			t.Fatal(err)
		}
		if i%50 > 0 {
			continue
		}
		if err := f.save(file); err != nil {
			t.Fatal(err)
		}
		again, err := restore(file, SegmentRefs, RowRefs)
		if err != nil {
			t.Fatal(err)
		}
		if again.text() != f.text() || again.s.Unseen() != next {
			t.Errorf("after a restart, the numbers begin at %d in %s", again.s.Unseen(), again.text())
		}
	}
	if f.s.NextSeq > next+4*loaded {
		t.Errorf("the numbers grow up to %d", f.s.NextSeq)
	}
}

// TestDiscard: when a session ends, each entry is told once and nothing stays in memory. A queue that is
// used again begins with the next number.
func TestDiscard(t *testing.T) {
	f := filled(200)
	for _, seq := range []uint64{1, 70, 200} {
		f.s.Finish(f.pool, seq)
	}
	ended := map[uint64]bool{}
	f.s.Discard(f.pool, func(seq uint64, r *Ref) {
		if ended[seq] || r.Body == nil {
			t.Errorf("entry %d ends twice, or has no message", seq)
		}
		ended[seq] = true
	})
	if len(ended) != 197 || ended[1] || ended[70] || f.s.Len() != 0 || f.pool.Used() != 0 || f.bodies.Count() != 0 {
		t.Errorf("%d entries ended, %d are left; %d queues and %d messages are in use", len(ended), f.s.Len(), f.pool.Used(), f.bodies.Count())
	}
	f.s.Discard(f.pool, nil) // an empty queue
	if f.push("m", Ref{}); f.s.First() != 201 || !f.s.HasVolatile() {
		t.Errorf("the next entry is %d", f.s.First())
	}
}

// TestReleasedIsKept: after a restart, a client gets PUBREL for what it has received, and not the message
// again, wherever the entry is stored.
func TestReleasedIsKept(t *testing.T) {
	f, file := filled(SegmentRefs+5), statefiletest.Rows{}
	f.s.Advance(100, 0)
	if err := f.save(file); err != nil {
		t.Fatal(err)
	}
	entries := []uint64{3, SegmentRefs + 5}
	for _, seq := range entries {
		f.s.Release(f.pool, seq)
	}
	if err := f.save(file); err != nil {
		t.Fatal(err)
	}
	again, err := restore(file, SegmentRefs, RowRefs)
	if err != nil {
		t.Fatal(err)
	}
	for _, seq := range entries {
		if r := again.s.Find(seq); r == nil || r.Flag != 1|Released {
			t.Errorf("entry %d came back as %+v", seq, r)
		}
	}
	if r := again.s.Find(4); r == nil || r.Flag != 1 || again.s.Find(SegmentRefs+6) != nil {
		t.Errorf("another entry came back as %+v", r)
	}
}

// TestDamagedQueues: rows that do not fit together are noticed.
func TestDamagedQueues(t *testing.T) {
	f, file := filled(3*SegmentRefs), statefiletest.Rows{}
	if err := f.save(file); err != nil {
		t.Fatal(err)
	}
	if _, err := restore(file, SegmentRefs, RowRefs); err != nil {
		t.Fatal(err)
	}
	anyKey := func(bucket string) (key string) {
		for key = range file[bucket] {
			break
		}
		return key
	}
	for name, damage := range map[string]func(statefiletest.Rows){
		"a segment is missing":   func(r statefiletest.Rows) { delete(r[statefile.BucketQueues], anyKey(statefile.BucketQueues)) },
		"the session is missing": func(r statefiletest.Rows) { delete(r[statefile.BucketSessions], anyKey(statefile.BucketSessions)) },
		"a message is missing":   func(r statefiletest.Rows) { delete(r[statefile.BucketBodies], anyKey(statefile.BucketBodies)) },
		"a segment without a key": func(r statefiletest.Rows) {
			r[statefile.BucketQueues]["12345678"] = r[statefile.BucketQueues][anyKey(statefile.BucketQueues)]
		},
	} {
		rows := file.Clone()
		damage(rows)
		if _, err := restore(rows, SegmentRefs, RowRefs); err == nil {
			t.Errorf("%s, and nobody notices", name)
		}
	}
}

// TestWrongBytes: a row with wrong bytes does not stop the program, whatever they are.
func TestWrongBytes(t *testing.T) {
	f, file := filled(SegmentRefs+RowRefs+3), statefiletest.Rows{}
	f.push("shared", Ref{Flag: 1, From: &Origin{IDs: []uint32{3, 300}, Share: "$share/g/t"}})
	if err := f.save(file); err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, func(t *rapid.T) {
		rows := file.Clone()
		bucket := rapid.SampledFrom([]string{statefile.BucketQueues, statefile.BucketSessions}).Draw(t, "bucket")
		for key, row := range rows[bucket] {
			row = slices.Clone(row)
			for range rapid.IntRange(1, 3).Draw(t, "changes") {
				row[rapid.IntRange(0, len(row)-1).Draw(t, "at")] = rapid.Byte().Draw(t, "byte")
			}
			rows[bucket][key] = row[:rapid.IntRange(len(row)/2, len(row)).Draw(t, "length")]
		}
		if again, err := restore(rows, SegmentRefs, RowRefs); err == nil {
			again.text()
		}
	})
}
