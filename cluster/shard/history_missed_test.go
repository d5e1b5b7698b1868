package shard

import (
	"testing"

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
		if step, _ := f.m.SeekHistory(&shoalpb.HistoryCursor{Name: "h", Id: 7, Offset: c.offset}); step.Cursor.Missed != c.missed {
			t.Errorf("a reader at %d misses %d messages, want %d", c.offset, step.Cursor.Missed, c.missed)
		}
	}
}

// TestRangeMissesOnlyItsOwnMessages: a query or a rewind does not count what retention has removed behind its end.
func TestRangeMissesOnlyItsOwnMessages(t *testing.T) {
	f := newHistoryFixture(t, definition("h", 0, 400, "#"))
	f.publish("t", 100)
	for offset, missed := range map[uint64]uint64{5: 15, 20: 0, 25: 0} {
		step, _ := f.m.SeekHistory(&shoalpb.HistoryCursor{Name: "h", Id: f.info("h").State.Id, Offset: offset, End: new(uint64(20))})
		if step.Cursor.Missed != missed || step.Part.From != step.Part.To {
			t.Errorf("a range from %d to 20 misses %d messages, want %d, and goes on with %+v", offset, step.Cursor.Missed, missed, step.Part)
		}
	}
}
