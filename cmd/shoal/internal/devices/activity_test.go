package devices

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// TestActivityDoesNotWaitForTheTable: the broker reports it with the lock of a connection held. It is counted once.
func TestActivityDoesNotWaitForTheTable(t *testing.T) {
	w := newWorld(t, 1<<20)
	r := w.start("a")
	connect(r, "x")
	r.mu.Lock()
	r.Active("x", onePublish)
	r.Active("x", onePublish)
	r.mu.Unlock()
	r.Disconnected("x", "gone", onePublish)
	r.Active("x", onePublish)
	r.collect(t.Context())
	if x := r.recordOf(clientKind + "x"); x.total(countPublished) != 4 {
		t.Errorf("%d of 4 messages are counted", x.total(countPublished))
	}
}

// TestRoundsRestUnlessAListWaits: a round copies a fleet in small slices, and a list in its midst is exact after one rest.
func TestRoundsRestUnlessAListWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fleet = 5000
		w := newWorld(t, 16<<20)
		a, b := w.start("a"), w.start("b")
		for i := range fleet {
			connect(a, fmt.Sprint("sensor-", i))
			a.Active(fmt.Sprint("sensor-", i), onePublish)
		}
		done := make(chan error, 1)
		go func() { done <- b.runRound(context.Background()) }()
		for known := b.Bytes(); known < a.Bytes()/2; time.Sleep(sliceRest) {
			synctest.Wait()
			if more := b.Bytes() - known; more > 3*sliceBytes {
				t.Fatalf("%d bytes were copied without a rest", more)
			}
			known = b.Bytes()
		}
		asked, published := time.Now(), uint64(0)
		for _, d := range w.list(b, Query{Connected: true}) {
			published += d.Published
		}
		if published != fleet || time.Since(asked) > sliceRest {
			t.Errorf("a list counts %d of %d messages, after %v", published, fleet, time.Since(asked))
		}
		w.must(<-done)
	})
}

// TestSilentDevicesCostLittle: a round passes them in slices, and a save copies none of them.
func TestSilentDevicesCostLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const silent, busy = 2 * sliceVisits, 2 * maxExactEntries
		w := newWorld(t, 16<<20)
		r := w.start("a")
		name := func(i int) string { return fmt.Sprintf("sensor-%05d", i) }
		for i := range silent + busy {
			connect(r, name(i))
			r.Active(name(i), onePublish)
		}
		r.collect(t.Context())
		w.must(r.save(t.Context(), false))
		before := r.Changes(ChangesQuery{})
		for i := range busy {
			r.Active(name(silent+i), onePublish)
		}
		pages, changed := 0, 0
		for q := (ChangesQuery{Run: before.Run, Version: before.Version, Paced: true}); pages == 0 || q.From != nil; pages++ {
			c := r.Changes(q)
			changed, q.From = changed+bytes.Count(c.Entries, []byte(clientKind+"sensor-")), c.Next
		}
		if pages != 3 || changed != busy {
			t.Errorf("%d pages have %d devices, want 3 and %d", pages, changed, busy)
		}
		if f := r.file.nextFrame(r.table, r.now(), false); len(f.entries) > 0 || len(f.aged) != busy {
			t.Errorf("a save takes %d entries and %d ages, want only %d ages", len(f.entries), len(f.aged), busy)
		}
	})
}
