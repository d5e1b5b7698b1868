package shard

import (
	"testing"

	names "github.com/shoalmq/shoal/broker/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestNewReaderOfARestoredHistoryMissesNothing: what had left a history before its backup is lost only to readers
// from that time.
func TestNewReaderOfARestoredHistoryMissesNothing(t *testing.T) {
	f := newHistoryFixture(t)
	state := &shoalpb.HistoryState{Definition: definition("h", 0, 1<<20, "#"), Id: 7, Stored: 100, RemovedEnd: 100, ResumeAt: 100}
	for _, l := range []*shoalpb.Load{{}, {Source: 1, Histories: []*shoalpb.LoadHistory{{State: state}}}, {End: true, Done: true}} {
		l.Backup = "b"
		f.propose(&shoalpb.Proposal{Load: l})
	}
	f.restart()
	i := f.info("h")
	for _, c := range []struct{ offset, missed uint64 }{{i.First, 0}, {i.End, 0}, {90, 10}} {
		if step, _ := f.m.Histories().Next(&shoalpb.HistoryCursor{Name: "h", Id: 7, Offset: c.offset}); step.Cursor.Missed != c.missed {
			t.Errorf("a reader at %d misses %d messages, want %d", c.offset, step.Cursor.Missed, c.missed)
		}
	}
}

// TestRangeMissesOnlyItsOwnMessages: a query or a rewind does not count what retention has removed behind its end.
func TestRangeMissesOnlyItsOwnMessages(t *testing.T) {
	f := newHistoryFixture(t, definition("h", 0, 400, "#"))
	f.publish("t", 100)
	for offset, missed := range map[uint64]uint64{5: 15, 20: 0, 25: 0} {
		step, _ := f.m.Histories().Next(&shoalpb.HistoryCursor{Name: "h", Id: f.info("h").State.Id, Offset: offset, End: new(uint64(20))})
		if step.Cursor.Missed != missed || step.Part.From != step.Part.To {
			t.Errorf("a range from %d to 20 misses %d messages, want %d, and goes on with %+v", offset, step.Cursor.Missed, missed, step.Part)
		}
	}
}

// TestHistoryIsLoadedBesideSystemTopics: nodes go on publishing below $SYS during a restore.
func TestHistoryIsLoadedBesideSystemTopics(t *testing.T) {
	f := newHistoryFixture(t)
	state := &shoalpb.HistoryState{Definition: definition("h", 0, 1<<20, "$SYS/#"), Id: 7, Stored: 2, ResumeAt: 2}
	part := func(i uint64) *shoalpb.Load {
		record := &shoalpb.LoadRecord{Message: &shoalpb.Message{Topic: "$SYS/old"}}
		return &shoalpb.Load{Source: 1, Tails: []*shoalpb.LoadTail{{Client: names.Session("h"), First: i, Offset: i, Records: []*shoalpb.LoadRecord{record}}}}
	}
	for _, l := range []*shoalpb.Load{{}, {Source: 1, Histories: []*shoalpb.LoadHistory{{State: state}}}, part(0), part(1), {End: true, Done: true}} {
		l.Backup = "b"
		f.propose(&shoalpb.Proposal{Load: l})
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "$SYS/new"}}})
	}
	if i := f.info("h"); i.First != 0 || i.Messages != 3 {
		t.Errorf("the history has %d messages from offset %d, want two of the backup and the one after it", i.Messages, i.First)
	}
}

// TestGapsAreNotMissed: offsets jump at each restore or recovery. A reader from before any of them misses only records.
func TestGapsAreNotMissed(t *testing.T) {
	f := newHistoryFixture(t, definition("h", 0, 400, "#"))
	var ends []uint64
	for range 3 {
		f.publish("t", 100)
		ends = append(ends, f.info("h").End)
		f.propose(&shoalpb.Proposal{Recover: &shoalpb.Recover{Server: &shoalpb.NodeDisk{}, Shards: 1}})
		f.restart()
		f.wallUs += 1e15
	}
	f.publish("t", 100)
	f.restart()
	i := f.info("h")
	for n, offset := range ends {
		c := &shoalpb.HistoryCursor{Name: "h", Id: i.State.Id, Offset: offset - 7}
		step, _ := f.m.Histories().Next(c)
		if want := uint64(100*(3-n)+7) - i.Messages; step.Cursor.Missed != want {
			t.Errorf("a reader from before jump %d misses %d messages, want %d", n+1, step.Cursor.Missed, want)
		}
	}
}
