//test:package serial

package history

import (
	"fmt"
	"slices"
	"testing"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// disks stands for the queues.
type disks struct {
	shortage                    shoalpb.Limit
	isOverfull, frozen, loading bool
}

func (*disks) SpoolSizes() backlog.SpoolSizes {
	return backlog.SpoolSizes{BlockBytes: 100, OpenBytes: 1 << 20}
}
func (*disks) Rooms() *shoalpb.Room { return nil }
func (*disks) RoomUsed() uint64     { return 0 }
func (d *disks) IsFrozen() bool     { return d.frozen || d.loading }
func (d *disks) IsLoading() bool    { return d.loading }
func (d *disks) DiskShortage(string, uint64, uint64) (shoalpb.Limit, bool) {
	return d.shortage, d.isOverfull
}

// row stands for the session of a history.
type row struct {
	statefile.Tracked
	client string
}

func (r *row) Key() (bucket, name string, number uint64) {
	return statefile.BucketSessions, r.client, 0
}
func (r *row) Row(statefile.Encoder) []byte { return nil }

// fixture has the history h, whose parts have about ten messages.
type fixture struct {
	*Table
	*disks
	h *History
}

func command(action shoalpb.HistoryCommand_Action, maxAgeMs, maxBytes uint64, filters ...string) *shoalpb.HistoryCommand {
	return &shoalpb.HistoryCommand{Action: action, Definition: &shoalpb.HistoryDefinition{Name: "h", Filters: filters, MaxAgeMs: maxAgeMs, MaxBytes: maxBytes}}
}

func newFixture(maxAgeMs, maxBytes uint64) fixture {
	file, d := statefile.New(body.NewStore(), nil), &disks{}
	t := NewTable(Config{Now: &backlog.Now{WallUs: 1}, Rules: new(format.RulesOf(format.Newest)), File: file, Spools: spool.NewSet(file), Disks: d})
	t.SetPartBytes(1000)
	return fixture{t, d, t.Create(&row{client: names.Session("h")}, command(shoalpb.HistoryCommand_ACTION_ADD, maxAgeMs, maxBytes, "a"))}
}

func reading(qos uint32) *shoalpb.Message {
	return &shoalpb.Message{Topic: "a", Payload: make([]byte, 90), Qos: qos}
}

// publish stores messages, each in a log entry of its own.
func (f fixture) publish(n int) {
	for range n {
		f.Store(f.h, reading(1), false)
		f.Trim()
	}
}

func (f fixture) info() *shoalpb.HistoryInfo { return f.View().Describe("h")[0] }

func (f fixture) cursorAt(offset uint64) *shoalpb.HistoryCursor {
	return &shoalpb.HistoryCursor{Name: "h", Id: f.h.state.Id, Offset: offset}
}

func (f fixture) pinAt(offset uint64) {
	f.SetPins(f.View().NextPins([]*shoalpb.HistoryPin{{Name: "h", Id: f.h.state.Id, Offset: offset, Client: "app"}}, true, 0))
}

func TestRetentionBySize(t *testing.T) {
	f := newFixture(0, 8000)
	f.publish(200)
	i := f.info()
	if i.Bytes > 8000 || i.Bytes < 6000 || i.State.RemovedForSize != i.First || i.First+i.Messages != 200 {
		t.Errorf("the history is %v", i)
	}
	step, _ := f.View().NextOfReader(f.cursorAt(5))
	if again, _ := f.View().NextOfReader(step.Cursor); again.Cursor.Offset != i.First || again.Cursor.Missed != i.First-5 {
		t.Errorf("a reader at 5 goes on with %v, and the history begins at %d", again.Cursor, i.First)
	}
}

func TestRetentionByAgeWaitsForATransfer(t *testing.T) {
	f := newFixture(1000, 1<<20)
	f.TakeChanges()
	if f.publish(3); !f.TakeChanges().DeadlineMoved || f.NextExpiry() != 1000 {
		t.Fatalf("the leader is not told of the deadline %d", f.NextExpiry())
	}
	f.now.Clock, f.frozen = 1000, true
	if f.Trim(); f.h.Len() != 3 {
		t.Errorf("%d messages are left during the transfer", f.h.Len())
	}
	f.frozen = false
	if f.Trim(); f.h.Len() != 0 || f.info().State.RemovedForAge != 3 {
		t.Errorf("afterwards the history is %v", f.info())
	}
}

func TestShortageStopsAtThePin(t *testing.T) {
	f := newFixture(0, 1<<20)
	f.publish(100)
	f.pinAt(50)
	if f.Evict(f.h, 1<<30); f.info().First > 50 || f.info().First < 40 {
		t.Fatalf("the history begins at %d", f.info().First)
	}
	f.TakeChanges()
	f.shortage = shoalpb.LimitDisk
	if f.Trim(); !f.TakeChanges().StopsMoved || f.View().Shortages(0)[0].Stop.Client != "app" {
		t.Errorf("the leader is not told of the stop for app: %v", f.View().Shortages(0))
	}
	for _, c := range []struct {
		qos                           uint32
		isEvent, isOverfull, isStored bool
	}{{1, false, true, true}, {0, false, false, false}, {1, true, false, true}, {1, true, true, false}} {
		f.isOverfull = c.isOverfull
		if stored, full := f.Store(f.h, reading(c.qos), c.isEvent); (stored != nil) != c.isStored || (full == "") != c.isStored {
			t.Errorf("%+v: stored %t, limit %q", c, stored != nil, full)
		}
	}
}

func TestOffsetsSkipWhatReadersMayHaveSeen(t *testing.T) {
	f := newFixture(0, 1<<20)
	f.publish(5)
	f.now.WallUs = 1000
	f.Interrupt()
	f.publish(1)
	if step, _ := f.View().Next(f.cursorAt(7)); step.Cursor.Offset != 1000 || step.Cursor.Missed != 0 {
		t.Errorf("a reader that is ahead goes on with %v", step.Cursor)
	}
}

func TestRemovedHistoryCountsAsMissed(t *testing.T) {
	f := newFixture(0, 1<<20)
	f.publish(30)
	f.NoteRemoved(f.h)
	f.Delete(f.h)
	if step, ok := f.View().NextOfReader(f.cursorAt(10)); !ok || step.Cursor.Missed != 20 || f.spools.Len() != 0 {
		t.Errorf("the reader goes on with %v, and %d spools are left", step.Cursor, f.spools.Len())
	}
}

func TestFileChangesAHistoryOnlyOnce(t *testing.T) {
	f, declared := newFixture(0, 1<<20), command(shoalpb.HistoryCommand_ACTION_DECLARE, 0, 1<<20, "b")
	got := []bool{f.Change(f.h, declared), f.Change(f.h, command(shoalpb.HistoryCommand_ACTION_CHANGE, 0, 1<<20, "c")), f.Change(f.h, declared)}
	if !slices.Equal(got, []bool{true, true, false}) || f.h.Definition().Filters[0] != "c" {
		t.Errorf("changes: %v, and in force is %v", got, f.h.Definition())
	}
}

func TestPeriodsAreBounded(t *testing.T) {
	f := newFixture(0, 1<<20)
	for n := range 2 * maxKeptPeriods {
		f.now.WallUs++
		f.Change(f.h, command(shoalpb.HistoryCommand_ACTION_CHANGE, 0, 1<<20, "a", fmt.Sprint(n)))
		f.publish(1)
		f.Interrupt()
	}
	state := f.info().State
	if kept := state.Kept; len(kept) != maxKeptPeriods || kept[0].Filter != "a" || kept[0].SinceUs != 1 {
		t.Errorf("it has %d periods, first %v; want %d, first that of a", len(kept), kept[0], maxKeptPeriods)
	}
	if list := state.Interruptions; len(list) != maxInterruptions || list[0].SinceUs != 3 || list[0].UntilUs != list[1].SinceUs {
		t.Errorf("it has %d interruptions, first %v; want %d, the oldest as one", len(list), list[0], maxInterruptions)
	}
}

func TestReaderKeepsItsPosition(t *testing.T) {
	var rs Readers
	reader := func(filter string, qos uint32) *shoalpb.Subscription {
		return &shoalpb.Subscription{Filter: filter, Qos: qos, History: &shoalpb.HistoryCursor{Name: "h"}}
	}
	first, moved := reader("b", 1), &shoalpb.HistoryCursor{Name: "h", Id: 1, Offset: 7}
	rs.Set(first)
	rs.Set(reader("a", 1))
	rs.Move("b", moved)
	if existed := rs.Set(reader("b", 2)); !existed || !rs.IsAt("b", moved) || rs.IsAt("b", first.History) || rs.All()[1].Qos != 2 {
		t.Errorf("the readers are %v", rs.All())
	}
	if rs.Remove("a"); !rs.Remove("b") || rs.Remove("b") || rs.All() != nil {
		t.Errorf("%v is left", rs.All())
	}
}
