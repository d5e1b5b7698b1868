package devices

import (
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
)

func TestTrafficIsSavedInLessThanAByte(t *testing.T) {
	const count, rounds = 1000, 10
	w, random := newWorld(t, 1<<20), rand.New(rand.NewPCG(1, 2))
	a := w.start("a")
	for i := range count {
		if connect(a, fmt.Sprint("sensor-", i)); i%50 > 0 {
			a.Active(fmt.Sprint("sensor-", i), broker.Activity{Published: 1})
		}
	}
	whole := w.save(a)
	for round := range rounds {
		w.pass(syncInterval)
		visit(a, fmt.Sprint("new-", round)) // moves all others to another place
		for range count / 2 {
			ago := time.Duration(random.Int64N(int64(syncInterval)))
			a.Active(fmt.Sprint("sensor-", random.IntN(count)), broker.Activity{Published: random.Uint32N(2), SinceHeard: ago, SincePublish: ago})
		}
		w.save(a)
	}
	grown := (w.save(a) - whole) / rounds
	if t.Logf("%d devices: %d bytes of memory, %d on disk, %d for each save", count, a.Bytes(), whole, grown); grown > count {
		t.Error("a save writes too much")
	}
	isClose := func(got, want *Moment) bool {
		return got == want || got != nil && want != nil && !got.Time.After(want.Time) && want.Time.Sub(got.Time) < ageStep*time.Second
	}
	want, crashed := w.list(a, Query{}), w.list(w.start("a"), Query{Offline: true})
	w.must(a.Close(t.Context()))
	stopped := w.list(w.start("a"), Query{})
	for i, d := range want {
		if got := crashed[i]; !isClose(got.LastSeen, d.LastSeen) || !isClose(got.LastPublish, d.LastPublish) {
			t.Fatalf("after a crash %s has %v and %v, want %v and %v", d.Client, got.LastSeen, got.LastPublish, d.LastSeen, d.LastPublish)
		}
		if got := crashed[i]; got.LastPublish != nil && got.Published == 0 {
			t.Fatalf("after a crash %s has a last publish, but counts none", d.Client)
		}
		if d.State = Offline; !reflect.DeepEqual(stopped[i], d) {
			t.Fatalf("after a stop %+v, want %+v", stopped[i], d)
		}
	}
}

//test:norace
func TestDamagedFileKeepsEarlierFrames(t *testing.T) {
	w := newWorld(t, 1<<20)
	a := w.start("a")
	visit(a, "first")
	first := w.save(a)
	visit(a, "second")
	w.save(a)
	good, err := os.ReadFile(a.file.path)
	w.must(err)
	for i := range good {
		flipped, want := append([]byte(nil), good...), ""
		if flipped[i] ^= 0x10; i >= first {
			want = "first:offline"
		}
		for _, b := range [][]byte{good[:i], flipped} {
			w.must(os.WriteFile(a.file.path, b, 0o600))
			a = w.start("a")
			w.expect(a, Query{}, want)
		}
	}
	if got := len(w.log.With("cannot read")); got != 2*first {
		t.Errorf("%d warnings, want %d", got, 2*first)
	}
	visit(a, "third")
	w.save(a)
	w.expect(w.start("a"), Query{}, "first:offline third:offline")
}

func TestFailedSaveIsRepeated(t *testing.T) {
	w := newWorld(t, 1<<20)
	a := w.start("a")
	w.save(a)
	w.must(os.Remove(a.file.path))
	if visit(a, "x"); a.save(t.Context(), false) == nil {
		t.Fatal("appended to a file that is gone")
	}
	w.save(a)
	w.expect(w.start("a"), Query{}, "x:offline")
}

// FuzzFrame: whatever is read from a frame is written and read again unchanged.
func FuzzFrame(f *testing.F) {
	e := newEntry(clientKind + "x")
	e.encode(&record{seen: 7, facts: facts{connection: connection{user: "u", durable: true}}, counts: []counts{{node: 3}}})
	f.Add(string(appendEntry(appendText(appendNumber(nil, 100), "\x12"), e)))
	read := func(content string) (entries []entry) {
		state, t := newReplay(), newTable(0, nil)
		state.apply(content)
		state.fill(t)
		t.each("", func(e *entry) bool { entries = append(entries, *e); return true })
		return entries
	}
	f.Fuzz(func(t *testing.T, content string) {
		entries := read(content)
		written, _, ok := cutFrame((&frame{entries: entries}).encode(func() {}))
		if again := read(written); !ok || !reflect.DeepEqual(again, entries) {
			t.Errorf("%+v became %+v", entries, again)
		}
	})
}
