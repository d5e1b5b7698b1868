//test:package serial

package live

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// seen is what a plain map remembers of a topic.
type seen struct {
	publishers map[string]bool // nil: anybody
	last       uint64
	given      bool
}

// TestRandom records messages at random, as a retained send that passes some topics. The record must
// say what a plain map says, also after it was written and read back.
func TestRandom(t *testing.T) {
	clients := []string{"a", "b", "c"}
	rapid.Check(t, func(t *rapid.T) {
		var l Topics
		want := map[string]*seen{}
		for index := range uint64(rapid.IntRange(1, 50).Draw(t, "steps")) {
			name := rapid.SampledFrom([]string{"t/1", "t/2", "t/3", "t/4"}).Draw(t, "topic")
			client := rapid.SampledFrom(clients).Draw(t, "client")
			known := want[name]
			switch rapid.IntRange(0, 6).Draw(t, "step") {
			case 0:
				l.Passed(name)
				delete(want, name)
			case 1: // an entry of an older build
				l.AddOfAnybody(name)
				if known == nil {
					want[name] = &seen{}
				}
			case 2:
				row := &shoalpb.ReplayRow{}
				l.Record(row)
				l = Restore(row)
				again := &shoalpb.ReplayRow{}
				if l.Record(again); !proto.Equal(row, again) {
					t.Fatalf("%v became %v", row, again)
				}
			default:
				given := rapid.Bool().Draw(t, "given")
				l.Add(name, client, index, given)
				if known == nil {
					known = &seen{publishers: map[string]bool{}}
					want[name] = known
				}
				if known.publishers != nil {
					known.publishers[client], known.last, known.given = true, index, known.given || given
				}
			}
			if l.Len() != len(want) {
				t.Fatalf("%d topics, want %d", l.Len(), len(want))
			}
			for _, name := range []string{"t/1", "t/2", "t/3", "t/4"} {
				got, is := l.Find(name), want[name]
				if (got == nil) != (is == nil) {
					t.Fatalf("%s: %v, want %v", name, got, is)
				}
				if is == nil {
					if !got.MayBeValue() {
						t.Fatalf("%s: nothing came, and the next message may not be the replay's", name)
					}
					continue
				}
				if got.Last != is.last || got.MayBeValue() != (is.publishers != nil && !is.given) {
					t.Fatalf("%s: %+v, want %+v", name, got, is)
				}
				for _, client := range clients {
					if got.IsFrom(client) != (is.publishers == nil || is.publishers[client]) {
						t.Fatalf("%s of %s: %+v, want %+v", name, client, got, is)
					}
				}
			}
		}
	})
}

// TestRecordIsOneOfMany: replicas that got the same messages write the same row, whatever the
// order of their maps.
func TestRecordIsOneOfMany(t *testing.T) {
	var rows []*shoalpb.ReplayRow
	for range 10 {
		var l Topics
		for i := range 20 {
			l.Add(fmt.Sprint("t", i%7), fmt.Sprint("c", i%3), uint64(i), false)
			l.AddOfAnybody(fmt.Sprint("old", i%5))
		}
		row := &shoalpb.ReplayRow{}
		l.Record(row)
		rows = append(rows, row)
	}
	for _, row := range rows[1:] {
		if !proto.Equal(row, rows[0]) {
			t.Fatalf("%v\nand %v", rows[0], row)
		}
	}
}

// TestBound: what a retained send remembers is bounded, whatever it consists of, also if it is written and read
// back in between. What it forgets it knows by the index of the entry.
func TestBound(t *testing.T) {
	if testing.Short() {
		t.Skip("takes very many steps")
	}
	long := strings.Repeat("x", 1000)
	for _, many := range []struct{ topic, client string }{{"t%d", "c"}, {"t", "c%d"}, {"t%d" + long, "c"}, {"t%d", "c%d" + long}} {
		var l Topics
		name := func(format string, n int) string { return strings.Replace(format, "%d", fmt.Sprint(n), 1) }
		for i := range 30_000 {
			l.Bound(MaxBytes, uint64(i))
			l.Add(name(many.topic, i), name(many.client, i), uint64(i), false)
			if i%7000 == 0 {
				row, bytes := &shoalpb.ReplayRow{}, l.bytes
				l.Record(row)
				if l = Restore(row); l.bytes != bytes || row.SizeVT() > MaxBytes+4000 {
					t.Fatalf("a row of %d bytes, which count as %d, and as %d before", row.SizeVT(), l.bytes, bytes)
				}
			}
			if now := l.Find(name(many.topic, i)); !now.IsFrom(name(many.client, i)) || l.bytes > MaxBytes+4000 {
				t.Fatalf("%+v after %d messages, %d bytes", now, i+1, l.bytes)
			}
		}
		if forgotten := l.Find("another"); forgotten == nil || forgotten.IsFrom("c") || forgotten.Last == 0 || !forgotten.MayBeValue() {
			t.Errorf("of forgotten topics it knows %+v", forgotten)
		}
	}
}
