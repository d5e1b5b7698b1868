//test:package serial

package connector

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func define(definition uint64) *shoalpb.ConnectorCommand {
	return &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_DEFINE, Definition: definition, Incarnation: 5}
}

func TestPositionBelongsToOneTarget(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Connector) *Connector
		want   string
	}{
		"the same definition": {func(c *Connector) *Connector { c.Apply(define(1)); return c }, "5 9"},
		"another definition":  {func(c *Connector) *Connector { c.Apply(define(2)); return c }, "5 0"},
		"a recovery":          {func(c *Connector) *Connector { c.ForgetIncarnation(); return c }, "0 0"},
		"a backup":            {func(c *Connector) *Connector { return Load(c.Describe()) }, "0 0"},
		"a restart":           {func(c *Connector) *Connector { return Restore(c.Describe()) }, "5 9"},
	} {
		x := New()
		x.Apply(define(1))
		x.NoteWritten(9)
		x.NoteWritten(8)
		if x = c.change(x); fmt.Sprint(x.Incarnation(), x.Describe().Written) != c.want {
			t.Errorf("after %s: %v, want incarnation and position %s", name, x.Describe(), c.want)
		}
	}
}

func TestLastChangeOfANoteCounts(t *testing.T) {
	c := New()
	note := func(pairs ...string) {
		command := &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_NOTE}
		for pair := range slices.Chunk(pairs, 2) {
			command.Notes = append(command.Notes, &shoalpb.ConnectorNote{Key: pair[0], Value: []byte(pair[1])})
		}
		c.Apply(command)
	}
	note("a", "1", "b", "2")
	shared := c.Notes()
	note("b", "3", "a", "", "b", "4")
	if got := c.Notes(); len(got) != 1 || string(got[0].Value) != "4" || string(shared[1].Value) != "2" || c.Describe().Notes != nil {
		t.Errorf("the notes are %v, and the earlier list is %v", got, shared)
	}
}

func TestOutageLeavesOutWhatTheBridgeWouldDrop(t *testing.T) {
	c := New()
	c.Apply(&shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_OUTAGE, Outage: &shoalpb.BridgeOutage{
		Rules: []*shoalpb.BridgeRule{{Filter: "a/#", KeptQos: 1}},
	}})
	got := []bool{
		c.LeavesOut(&shoalpb.Message{Topic: "a/1"}), c.LeavesOut(&shoalpb.Message{Topic: "a/1", Qos: 1}),
		c.LeavesOut(&shoalpb.Message{Topic: "a/1", Retain: true}), c.LeavesOut(&shoalpb.Message{Topic: "b"}),
	}
	if c.Apply(define(2)); !slices.Equal(got, []bool{true, false, false, false}) || c.IsOffline() {
		t.Errorf("left out: %v, and offline with a new definition: %t", got, c.IsOffline())
	}
}

// reading returns a connector that has read the history h up to offset 10.
func reading() (*Connector, *history.Readers) {
	c, rs := New(), &history.Readers{}
	rs.Set(c.SetSource(rs, &shoalpb.ConnectorCommand{Filters: []string{"a"}, History: &shoalpb.HistoryCursor{Name: "h", Id: 1, Offset: 10}}, false, 0))
	return c, rs
}

func TestNewFiltersBeginWhereTheOldOnesEnd(t *testing.T) {
	c, rs := reading()
	rs.Set(c.SetSource(rs, &shoalpb.ConnectorCommand{
		Filters: []string{"b"}, History: &shoalpb.HistoryCursor{Name: "h"}, Former: &shoalpb.HistoryMark{Id: 1, End: 30},
	}, false, 0))
	var got []string
	for i, r := range rs.All() {
		got = append(got, fmt.Sprint(r.History.Filters, r.History.Offset, r.History.GetEnd(), c.HasTurn(*rs, i)))
	}
	if want := []string{"[a] 10 30 true", "[b] 30 0 false"}; !slices.Equal(got, want) {
		t.Errorf("the readers are %q, want %q", got, want)
	}
}

func TestOverlapLeavesOutOnlySureCopies(t *testing.T) {
	c, rs := reading()
	if r := c.SetSource(rs, &shoalpb.ConnectorCommand{Filters: []string{"a"}, Former: &shoalpb.HistoryMark{Id: 1, End: 30}}, false, 0); r != nil {
		t.Fatalf("it goes on with %v", r)
	}
	message := func(payload string, offset uint64) *shoalpb.Message {
		return &shoalpb.Message{Topic: "a", Payload: []byte(payload), History: &shoalpb.HistoryOrigin{Id: 1, Offset: offset}}
	}
	for _, payload := range []string{"once", "twice", "twice", "old"} {
		if !c.IsOverlapping(*rs) || c.HasTurn(*rs, 0) {
			t.Fatal("the former reader does not wait for its end")
		}
		c.NoteQueued(message(payload, 0), 0)
	}
	c.EndOverlap(rs, &shoalpb.HistoryMark{Id: 1, End: 40})
	got := []bool{c.TakeOverlap(message("old", 29)), c.TakeOverlap(message("once", 30)), c.TakeOverlap(message("twice", 31)), c.TakeOverlap(message("once", 32))}
	if want := []bool{false, true, false, false}; !slices.Equal(got, want) || !c.HoldsTail(*rs) {
		t.Errorf("left out: %v, want %v", got, want)
	}
	rs.Clear()
	if c.NotePage(*rs); c.state.Overlap != nil {
		t.Error("the overlap outlives its reader")
	}
}
