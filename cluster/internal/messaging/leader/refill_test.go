package leader

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/storage"
)

// numberedRecords returns records of about size bytes that begin with their offsets.
func numberedRecords(from, to uint64, size int) (data []byte) {
	for n := from; n < to; n++ {
		data = protowire.AppendBytes(data, append(protowire.AppendFixed64(nil, n), make([]byte, size)...))
	}
	return data
}

func numberedBlocks(each uint64, size int, reads map[uint64]int) blockReader {
	return func(id, offset uint64) (storage.Block, error) {
		if reads[id]++; id == damagedSpool {
			return storage.Block{}, storage.ErrBadPart
		}
		from := offset / each * each
		return storage.Block{From: from, To: from + each, Data: numberedRecords(from, from+each, size)}, nil
	}
}

const damagedSpool = 2

// TestRefillPages: the pages of a tail that is behind follow each other before the cursor moves, within the bounds of a page and the room of the head.
func TestRefillPages(t *testing.T) {
	const much = 1 << 30
	for name, tc := range map[string]struct {
		block uint64
		size  int
		want  shard.Refill
		ends  []uint64
		reads int
	}{
		"small records":   {5000, 1, shard.Refill{From: 7, To: much, Messages: much, Bytes: much}, []uint64{7 + minRefillRecords, 7 + 2*minRefillRecords}, 1},
		"large records":   {1, 1 << 20, shard.Refill{To: much, Messages: much, Bytes: much}, []uint64{1, 2}, 2},
		"few bytes":       {1, 1 << 20, shard.Refill{To: much, Messages: much, Bytes: 1}, []uint64{1}, 1},
		"few messages":    {3, 1, shard.Refill{From: 1, To: much, Messages: 7, Bytes: much}, []uint64{8}, 3},
		"the last record": {3, 1, shard.Refill{To: 6, Messages: much, Bytes: much}, []uint64{6}, 2},
	} {
		reads := map[uint64]int{}
		readers, from := newTailReaders(numberedBlocks(tc.block, tc.size, reads)), tc.want.From
		for _, end := range tc.ends {
			page := readers.nextPage([]shard.Refill{tc.want}, minRefillRecords, time.Time{})
			if page.GetFrom() != from || !slices.Equal(page.GetRecords(), numberedRecords(from, end, tc.size)) {
				t.Fatalf("%s: no page from %d to %d", name, from, end)
			}
			from, readers.bySpool[0].isBehind = end, true
		}
		if readers.nextPage([]shard.Refill{tc.want}, minRefillRecords, time.Time{}) != nil || reads[0] != tc.reads {
			t.Errorf("%s: another page, or %d reads", name, reads[0])
		}
	}
}

// TestRefillTurns: tails take turns, a damaged one holds up no other, and few blocks stay in memory.
func TestRefillTurns(t *testing.T) {
	const tails = 3 * maxKeptBlocks
	reads, cursors, now := map[uint64]int{}, [tails]uint64{}, time.Unix(0, 0)
	readers := newTailReaders(numberedBlocks(100, 1, reads))
	for range 5 * (tails - 1) {
		var wants []shard.Refill
		for id, from := range cursors {
			wants = append(wants, shard.Refill{Spool: uint64(id), From: from, To: 100, Messages: 1, Bytes: 100})
		}
		page := readers.nextPage(wants, minRefillRecords, now)
		cursors[page.Spool]++
		readers.noteDecided(decidedPage{spool: page.Spool}, now)
	}
	kept := 0
	for id, r := range readers.bySpool {
		if kept += min(len(r.rest), 1); id != damagedSpool && cursors[id] != 5 {
			t.Errorf("tail %d has had %d turns", id, cursors[id])
		}
	}
	if kept > maxKeptBlocks || reads[damagedSpool] != 1 {
		t.Errorf("%d blocks are kept, and the damaged file was read %d times", kept, reads[damagedSpool])
	}
	if readers.nextPage(nil, minRefillRecords, now.Add(time.Minute)); len(readers.bySpool) > 0 {
		t.Error("idle readers stay")
	}
}

// TestRefillStarvesNoTail: tails that are behind need no rest, so there may never be one. The others still get their turns.
func TestRefillStarvesNoTail(t *testing.T) {
	const much, flooded, pages = 1 << 30, 4, 60
	readers := newTailReaders(numberedBlocks(100, 1, map[uint64]int{}))
	var wants []shard.Refill
	for id := range uint64(4) {
		wants = append(wants, shard.Refill{Spool: flooded + id, To: much, Messages: 1, Bytes: much})
	}
	now := time.Unix(0, 0)
	for range pages {
		wants[0].End += 10
		page := readers.nextPage(slices.Clone(wants), minRefillRecords, now)
		if page == nil {
			now = now.Add(maxRefillRest)
			continue
		}
		wants[page.Spool-flooded].From++
		readers.noteDecided(decidedPage{page.Spool, time.Millisecond}, now)
	}
	for _, want := range wants {
		if want.From < pages/8 || want.Spool == flooded && want.From < pages/3 {
			t.Errorf("tail %d has had %d of %d turns", want.Spool, want.From, pages)
		}
	}
}

// TestRefillFollowsCursor: a page that was not taken is repeated after a pause, and dropped records are passed over.
func TestRefillFollowsCursor(t *testing.T) {
	readers := newTailReaders(numberedBlocks(100, 1, map[uint64]int{}))
	for i, step := range []struct{ second, cursor, records uint64 }{{0, 0, 5}, {0, 0, 0}, {1, 0, 5}, {1, 50, 5}} {
		page := readers.nextPage([]shard.Refill{{From: step.cursor, To: 100, Messages: 5, Bytes: 100}}, minRefillRecords, time.Unix(int64(step.second), 0))
		if !slices.Equal(page.GetRecords(), numberedRecords(step.cursor, step.cursor+step.records, 1)) {
			t.Fatalf("step %d: %v", i, page)
		}
		if page != nil {
			readers.noteDecided(decidedPage{}, time.Time{})
		}
	}
}

// refillForASecond drains a tail that gets arrivals records in each millisecond. It returns how many records were
// refilled, and for how many milliseconds no page was under way.
func refillForASecond(size int, arrivals uint64, commit time.Duration) (refilled uint64, idle int) {
	const much = 1 << 30
	readers := newTailReaders(numberedBlocks(uint64(max(1, 4096/size)), size, map[uint64]int{}))
	want := shard.Refill{To: much, Messages: much, Bytes: much}
	decidedAt := map[time.Duration][]uint64{} // the ends of pages
	for at := time.Duration(0); at < time.Second; at += time.Millisecond {
		now := time.Time{}.Add(at)
		for _, want.From = range decidedAt[at] {
			readers.noteDecided(decidedPage{took: commit}, now)
		}
		want.End += arrivals
		for readers.nextPage([]shard.Refill{want}, pageRecords(commit), now) != nil {
			decidedAt[at+commit] = append(decidedAt[at+commit], readers.bySpool[0].next)
		}
		if readers.inFlight == 0 {
			idle++
		}
	}
	return want.From, idle
}

// TestRefillPace: a backlog leaves time to other clients, whatever the disks take. But it shrinks as fast as it is fed.
func TestRefillPace(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		size     int
		arrivals uint64
		commit   time.Duration
		refilled uint64
		idle     int
	}{
		"no new messages": {10, 0, 2 * ms, 60_000, 490},
		"a trickle":       {10, 2, 2 * ms, 64_000, 490},
		"slow disks":      {10, 0, 10 * ms, 60_000, 300},
		"a flood":         {10, 300, 2 * ms, 590_000, 0},
		"large messages":  {200 << 10, 1, 1 * ms, 1900, 0},
	} {
		if refilled, idle := refillForASecond(tc.size, tc.arrivals, tc.commit); refilled < tc.refilled || idle < tc.idle {
			t.Errorf("%s: %d records, and %d ms for others; want at least %d and %d", name, refilled, idle, tc.refilled, tc.idle)
		}
	}
}
