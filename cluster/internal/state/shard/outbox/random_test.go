package outbox

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile/statefiletest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// fixture is a shard that has outboxes and nothing else.
type fixture struct {
	*Set
	file   *statefile.File
	bodies *body.Store
	rows   statefiletest.Rows // what the last successful checkpoint has left
	meta   []*shoalpb.OutboxMeta
	was    string // the text at that time
}

func newFixture() *fixture {
	f := &fixture{bodies: body.NewStore(), rows: statefiletest.Rows{}}
	f.file = statefile.New(f.bodies, nil)
	f.Set = NewSet(f.file, f.bodies, 3, 1<<20)
	return f
}

// text is everything that is in the outboxes.
func (f *fixture) text() (text string) {
	f.Targets(func(t *shoalpb.Target, entries int) bool {
		first, commands, _ := f.Read(t, 0, 1<<20, 0)
		base, next := f.Find(t).Range()
		text += fmt.Sprintf("%v %d-%d %d: %v\n", t, base, next, first, commands)
		if len(commands) != entries {
			text += fmt.Sprintf("but %d entries\n", entries)
		}
		return true
	})
	return text
}

// checkpoint writes the changes while more come. If it fails, nothing is in the file.
func (f *fixture) checkpoint(t *rapid.T, written bool, meanwhile func()) {
	c, meta, was := f.file.Freeze(nil), f.Meta(), f.text()
	c.Add(f.Freeze(c.Use))
	meanwhile()
	rows := f.rows.Clone()
	if err := c.Write(rows, func(step func()) { step() }); err != nil {
		t.Fatal(err)
	}
	if !written {
		c.Done(fmt.Errorf("disk full"))
		return
	}
	c.Done(nil)
	f.rows, f.meta, f.was = rows, meta, was
}

// restored returns the outboxes as they come back after a restart.
func (f *fixture) restored(t *rapid.T) *fixture {
	r := newFixture()
	bodies := r.bodies.Restore(1 << 30)
	if err := f.rows.Scan(statefile.BucketBodies, func(k, v []byte) error {
		m, at, err := statefile.DecodeBody(v)
		seq, _ := statefile.NumberOf(k)
		bodies.Add(m, seq, at, false)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	r.Restore(f.meta)
	if err := f.rows.Scan(statefile.BucketOutbox, func(k, v []byte) error { return r.RestoreRow(k, v, bodies) }); err != nil {
		t.Fatal(err)
	}
	if err := r.Restored(); err != nil {
		t.Fatal(err)
	}
	if seq, unused := bodies.Unused(); unused {
		t.Fatalf("body %d is in the file, and nothing refers to it", seq)
	}
	return r
}

// TestRandom does random things to outboxes. Each target must get every entry once and in order,
// and after a restart the outboxes must be as they were at the last checkpoint.
func TestRandom(t *testing.T) {
	targets := []*shoalpb.Target{{}, {Group: 1}, {Node: "a", Boot: 1}, {Node: "a", Boot: 2}, {Node: "ab", Boot: 1}}
	rapid.Check(t, func(t *rapid.T) {
		f, pushed := newFixture(), 0
		want := map[*shoalpb.Target][]string{} // unanswered entries
		target := func() *shoalpb.Target { return rapid.SampledFrom(targets).Draw(t, "target") }
		push := func() {
			to, e := target(), Entry{}
			pushed++
			name := fmt.Sprint(pushed)
			if rapid.Bool().Draw(t, "route") {
				e.Route = &shoalpb.RouteChange{Filter: name}
			} else {
				var b *body.Body
				e.Body = f.bodies.Use(&b, &shoalpb.Message{Topic: name}, 0)
				e.Retain = rapid.Bool().Draw(t, "retain")
			}
			f.Push(to, e, nil)
			want[to] = append(want[to], name)
		}
		pop := func() {
			if to := target(); len(want[to]) > 0 {
				f.Pop(f.Find(to))
				want[to] = want[to][1:]
			}
		}
		fence := func() { // the process of a target has ended
			if to := target(); to.Node != "" && f.Find(to) != nil && len(want[to]) == 0 {
				f.Remove(f.Find(to))
			}
		}
		change := func() { rapid.SampledFrom([]func(){push, push, pop, pop, fence}).Draw(t, "change")() }
		for range rapid.IntRange(1, 100).Draw(t, "steps") {
			if rapid.IntRange(0, 4).Draw(t, "checkpoint") > 0 {
				change()
			} else {
				f.checkpoint(t, rapid.Bool().Draw(t, "written"), func() {
					for range rapid.IntRange(0, 5).Draw(t, "meanwhile") {
						change()
					}
				})
				if got := f.restored(t).text(); got != f.was {
					t.Fatalf("restored\n%snot\n%s", got, f.was)
				}
			}
			if err := f.Check(); err != nil {
				t.Fatal(err)
			}
			for _, to := range targets {
				var got []string
				_, commands, _ := f.Read(to, 0, 1<<20, 0)
				for _, c := range commands {
					got = append(got, c.GetRoute().GetFilter()+c.GetAppend().GetMessage().GetTopic()+c.GetRetain().GetMessage().GetTopic())
				}
				if !slices.Equal(got, want[to]) {
					t.Fatalf("%v gets %v, not %v", to, got, want[to])
				}
			}
		}
	})
}
