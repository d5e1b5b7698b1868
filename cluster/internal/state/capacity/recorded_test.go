package capacity

import (
	"compress/gzip"
	"encoding/json"
	"os"
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// record is a line of the recording. It has one field: a single round, or all rounds of a planner that has a state.
type record struct {
	Disk *struct {
		Facts                    facts
		Room                     *shoalpb.Room
		Outlook                  *Outlook
		IsDue, IsTight, KnowsAll bool
	}
	Memory []struct {
		Own    Memory
		Others OtherShards
		Budget *shoalpb.Budget
	}
	Gauge []struct {
		Now                             time.Duration
		Measurement                     Measurement
		Room, Capacity, HistoryCapacity uint64
		HasFallen                       bool
	}
	Tails14 []struct {
		Space            *shoalpb.ShardSpace
		Disks            map[string]Disk
		Present, Allowed uint64
		IsMoving         bool
		Budget           *shoalpb.DiskBudget
	}
	Histories14 *struct {
		Space           *shoalpb.ShardSpace
		Disks           map[string]Disk
		Present, Budget uint64
	}
}

// TestRecordedRounds: in formats 14 and 15, leaders of several releases share a disk, and must come to the same plans. The
// recording has rounds of real nodes under load and faults.
func TestRecordedRounds(t *testing.T) {
	file, err := os.Open("testdata/recorded.jsonl.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	text, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	lines, rounds := json.NewDecoder(text), 0
	lines.DisallowUnknownFields()
	for line := 1; lines.More(); line++ {
		var r record
		if err := lines.Decode(&r); err != nil {
			t.Fatal(err)
		}
		r.replay(func(isSame bool, got ...any) {
			if rounds++; !isSame {
				t.Fatalf("line %d: the result is now %+v", line, got)
			}
		})
	}
	if t.Log(rounds, "rounds"); rounds < 1000 {
		t.Error("the recording is incomplete")
	}
}

// replay calls check for each round.
func (r *record) replay(check func(isSame bool, got ...any)) {
	if x := r.Disk; x != nil {
		p, isTight, knowsAll := x.Facts.plan(), x.Facts.isTight(), x.Facts.knowsAll()
		check(proto.Equal(p.Room, x.Room) && reflect.DeepEqual(p.Outlook, x.Outlook) && p.IsDue == x.IsDue && isTight == x.IsTight && knowsAll == x.KnowsAll,
			p.Room, p.Outlook, p.IsDue, isTight, knowsAll)
	}
	var memory MemoryPlanner
	for _, x := range r.Memory {
		got := memory.Next(x.Own, x.Others)
		check(proto.Equal(got, x.Budget), got)
	}
	var gauge Gauge
	for _, x := range r.Gauge {
		got, hasFallen := gauge.Observe(x.Now, x.Measurement), gauge.HasFallen(x.Now)
		check(got.GetRoom() == x.Room && got.Capacity == x.Capacity && got.HistoryCapacity == x.HistoryCapacity && hasFallen == x.HasFallen, got, hasFallen)
	}
	var tails Planner14
	for _, x := range r.Tails14 {
		got, outlook := tails.Next(x.Space, x.Disks, x.Present, x.IsMoving)
		check(proto.Equal(got, x.Budget) && outlook.Allowed == x.Allowed, got, outlook)
	}
	if x := r.Histories14; x != nil {
		got := HistoryBudget14(x.Space, x.Disks, x.Present)
		check(got == x.Budget, got)
	}
}
