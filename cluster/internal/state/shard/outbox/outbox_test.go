//test:package serial

package outbox

import (
	"errors"
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func route(i int) Entry { return Entry{Route: &shoalpb.RouteChange{Filter: fmt.Sprint("f", i)}} }

func newSet() *Set {
	bodies := body.NewStore()
	return NewSet(statefile.New(bodies, nil), bodies, 3, 1<<20)
}

// TestNumbers: entries are numbered densely, an answered number never comes again, and what
// waits is told once.
func TestNumbers(t *testing.T) {
	s, w := newSet(), &Waiter{}
	var grew []*shoalpb.Target
	for i := 1; i <= 3; i++ {
		e := route(i)
		e.Waiter = w
		if p := s.Push(Directory, e, &grew); p.Number() != uint64(i) {
			t.Errorf("entry %d has number %d", i, p.Number())
		}
	}
	if len(grew) != 1 || len(w.Pending) != 3 || len(s.Full()) != 1 {
		t.Errorf("%d targets grew, %d entries are waited for, %d outboxes are full", len(grew), len(w.Pending), len(s.Full()))
	}
	_, p := s.Pop(s.Find(Directory))
	if w.Left(p); len(w.Pending) != 2 || len(s.Full()) != 0 {
		t.Errorf("after an answer %d entries are waited for", len(w.Pending))
	}
	first, list, _ := s.Read(&shoalpb.Target{}, 0, 1<<20, 0)
	if first != 2 || len(list) != 2 || list[0].Route.Filter != "f2" {
		t.Errorf("from %d on: %v", first, list)
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
}

// counted counts what a checkpoint writes.
type counted struct{ put, deleted int }

func (c *counted) Put(string, []byte, []byte) error { c.put++; return nil }
func (c *counted) Delete(string, []byte) error      { c.deleted++; return nil }

// TestFreeze: a checkpoint writes what is new and deletes what was answered, and what a failed
// one should have written the next one does.
func TestFreeze(t *testing.T) {
	s := newSet()
	write := func(written bool) counted {
		var c counted
		p := s.Freeze(func(*body.Body) {})
		if err := p.Write(&c); err != nil {
			t.Fatal(err)
		}
		p.Done(written)
		return c
	}
	s.Push(Directory, route(1), nil)
	s.Push(Directory, route(2), nil)
	for i, step := range []struct {
		do      func()
		written bool
		want    counted
	}{
		{func() {}, false, counted{2, 0}},
		{func() {}, true, counted{2, 0}},
		{func() {}, true, counted{0, 0}},
		{func() { s.Pop(s.Find(Directory)); s.Push(Directory, route(3), nil) }, true, counted{1, 1}},
		{func() { s.Remove(s.Find(Directory)) }, false, counted{0, 2}},
		{func() {}, true, counted{0, 2}},
		{func() {}, true, counted{0, 0}},
	} {
		step.do()
		if got := write(step.written); got != step.want {
			t.Errorf("checkpoint %d writes %+v, not %+v", i, got, step.want)
		}
	}
}

// TestMarks: a new subscription waits for the retained messages that were in the outboxes when it began, and
// for no others.
func TestMarks(t *testing.T) {
	s := newSet()
	push := func(to *shoalpb.Target, retain bool) {
		var b *body.Body
		m := &shoalpb.Message{Topic: "t", Retain: retain}
		s.Push(to, Entry{Body: s.bodies.Use(&b, m, 0), Retain: retain}, nil)
	}
	shard, process := &shoalpb.Target{Group: 1}, &shoalpb.Target{Node: "a", Boot: 1}
	answered := uint64(0) // by the shard, while its entries are still there
	known := func(to *shoalpb.Target) uint64 {
		if to.Group == 0 {
			return 0
		}
		return answered
	}
	if !s.HasAnswered(s.Mark(), known) {
		t.Error("it waits for nothing")
	}
	push(shard, true)
	push(shard, false)
	push(process, false)
	mark := s.Mark()
	if answered = 1; !s.HasAnswered(mark, known) {
		t.Error("it waits for an entry that has been answered")
	}
	answered = 0
	push(process, true)
	for i, step := range []struct {
		to       *shoalpb.Target
		answered bool
	}{{process, false}, {shard, true}, {process, true}} {
		if s.Pop(s.Find(step.to)); s.HasAnswered(mark, known) != step.answered {
			t.Errorf("after answer %d: all have answered: %t", i+1, s.HasAnswered(mark, known))
		}
	}
	if !s.HasAnswered(s.Mark(), known) {
		t.Error("a message that is not retained counts")
	}
}

// TestReadInParts: a leader reads as much at once as it may send, and always something.
func TestReadInParts(t *testing.T) {
	s := newSet()
	for i := range 5 {
		s.Push(Directory, route(i), nil)
	}
	for _, tc := range []struct {
		after uint64
		bytes int
		first uint64
		want  string
	}{
		{0, 0, 1, "f0 "}, {0, 3, 1, "f0 "}, {0, 4, 1, "f0 f1 "}, {2, 100, 3, "f2 f3 f4 "}, {4, 1, 5, "f4 "}, {5, 100, 6, ""},
	} {
		first, commands, _ := s.Read(Directory, tc.after, tc.bytes, 0)
		got := ""
		for _, c := range commands {
			got += c.Route.Filter + " "
		}
		if first != tc.first || got != tc.want {
			t.Errorf("%d bytes after %d: %d %s, want %d %s", tc.bytes, tc.after, first, got, tc.first, tc.want)
		}
	}
	if first, commands, _ := s.Read(&shoalpb.Target{Group: 9}, 0, 100, 0); first != 0 || commands != nil {
		t.Errorf("a target without entries gets %v", commands)
	}
}

// TestDamagedOutboxes: rows that do not fit together are noticed.
func TestDamagedOutboxes(t *testing.T) {
	meta := []*shoalpb.OutboxMeta{{Target: &shoalpb.Target{Group: 1}, Base: 3, Next: 5}}
	target := &shoalpb.Target{Group: 1}
	row := route(1).Row()
	message := Entry{Body: &body.Body{Seq: 9}}.Row()
	type entry struct{ key, value []byte }
	for _, tc := range []struct {
		name string
		rows []entry
		ok   bool
	}{
		{"complete", []entry{{rowKey(target, 3), row}, {rowKey(target, 4), row}}, true},
		{"an entry is missing", []entry{{rowKey(target, 3), row}}, false},
		{"an entry that was answered", []entry{{rowKey(target, 2), row}}, false},
		{"an entry that does not exist yet", []entry{{rowKey(target, 5), row}}, false},
		{"another target", []entry{{rowKey(&shoalpb.Target{Group: 2}, 3), row}}, false},
		{"a short key", []entry{{[]byte("?"), row}}, false},
		{"a message that is missing", []entry{{rowKey(target, 3), message}}, false},
		{"no row", []entry{{rowKey(target, 3), []byte("?")}}, false},
	} {
		s := newSet()
		s.Restore(meta)
		var err error
		for _, r := range tc.rows {
			err = errors.Join(err, s.RestoreRow(r.key, r.value, s.bodies.Restore(1<<20)))
		}
		if err = errors.Join(err, s.Restored()); (err == nil) != tc.ok {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
	s := newSet()
	s.Restore(meta)
	for n, ok := range map[uint64]bool{2: false, 3: true, 4: true, 5: false} {
		if err := s.RestoreWait(&Waiter{}, &shoalpb.PendingRow{Target: target, N: n}); (err == nil) != ok {
			t.Errorf("somebody waits for entry %d: %v", n, err)
		}
	}
}
