//test:package serial

package statefile

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile/statefiletest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// thing is an object with a row of its own, which refers to a message.
type thing struct {
	Tracked
	name string
	body *body.Body
}

func (x *thing) Key() (bucket, name string, number uint64) { return BucketSessions, x.name, 0 }

func (x *thing) Row(enc Encoder) []byte {
	enc.Use(x.body)
	return NumberKey(x.body.Seq)
}

// things is a shard that has nothing else.
type things struct {
	bodies *body.Store
	file   *File
	all    map[string]*thing
	count  int
}

func newThings() *things {
	x := &things{bodies: body.NewStore(), all: map[string]*thing{}}
	x.file = New(x.bodies, nil)
	return x
}

// put makes the thing with a name, or changes it: it has a new message.
func (x *things) put(name string) {
	it := x.all[name]
	if it == nil {
		it = &thing{name: name}
		x.all[name] = it
	}
	x.file.Touch(it)
	if it.body != nil {
		x.bodies.Drop(it.body)
		it.body = nil
	}
	x.count++
	x.bodies.Use(&it.body, &shoalpb.Message{Topic: name, Payload: fmt.Append(nil, x.count)}, 0)
}

func (x *things) remove(name string) {
	if it := x.all[name]; it != nil {
		x.file.Forget(it)
		x.bodies.Drop(it.body)
		delete(x.all, name)
	}
}

// text has all things with their messages.
func (x *things) text() string {
	text := ""
	for _, name := range slices.Sorted(maps.Keys(x.all)) {
		text += fmt.Sprintf("%s=%s ", name, x.all[name].body.Message.Payload)
	}
	return text
}

// textOf has what a file has of them. Each row must have its message.
func textOf(rows statefiletest.Rows) (string, error) {
	text := ""
	err := rows.Scan(BucketSessions, func(k, v []byte) error {
		name, err := NameOf(k, "")
		if err != nil {
			return err
		}
		m, _, err := DecodeBody(rows[BucketBodies][string(v)])
		if err == nil && m.Topic != name {
			err = fmt.Errorf("%s has the message of %s", name, m.Topic)
		}
		text += fmt.Sprintf("%s=%s ", name, m.GetPayload())
		return err
	})
	return text, err
}

// TestRandom changes things at random, also while a checkpoint is being written. The file must
// have the state of the moment at which the checkpoint began. A checkpoint that fails leaves
// the file as it was, and the next one makes up for it.
func TestRandom(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		x, rows := newThings(), statefiletest.Rows{}
		names := strings.Split("abcdef", "")
		some := func() {
			for range rapid.IntRange(0, 6).Draw(t, "changes") {
				name := rapid.SampledFrom(names).Draw(t, "name")
				if rapid.IntRange(0, 2).Draw(t, "change") == 0 {
					x.remove(name)
				} else {
					x.put(name)
				}
			}
		}
		for range rapid.IntRange(1, 12).Draw(t, "checkpoints") {
			some()
			want, meta := x.text(), fmt.Append(nil, x.count)
			c, next := x.file.Freeze(meta), rows.Clone()
			some()
			if err := c.Write(next, func(step func()) {
				some()
				step()
				some()
			}); err != nil {
				t.Fatal(err)
			}
			some()
			if rapid.IntRange(0, 3).Draw(t, "fails") == 0 {
				c.Done(errors.New("no space"))
				c.Done(nil) // too late
				continue
			}
			c.Done(nil)
			rows = next
			if got, err := textOf(rows); got != want || err != nil || string(rows[BucketMeta]["meta"]) != string(meta) {
				t.Fatalf("the file has %s\nwant %s, %v", got, want, err)
			}
		}
		// What nothing refers to any more leaves the file, with one checkpoint's delay.
		for range 2 {
			c := x.file.Freeze(nil)
			if err := c.Write(rows, func(step func()) { step() }); err != nil {
				t.Fatal(err)
			}
			c.Done(nil)
		}
		if len(rows[BucketBodies]) != len(x.all) || x.file.Dirty() != 0 {
			t.Fatalf("%d things have %d messages in the file, and %d rows are left to write", len(x.all), len(rows[BucketBodies]), x.file.Dirty())
		}
	})
}

// part is a part of the state that writes itself.
type part struct {
	err  error
	done []bool
}

func (p *part) Write(Rows) error  { return p.err }
func (p *part) Done(written bool) { p.done = append(p.done, written) }

// full is a file that takes only some rows.
type full struct {
	statefiletest.Rows
	room int
}

var errFull = errors.New("no space left")

func (f *full) Put(bucket string, key, value []byte) error {
	if f.room--; f.room < 0 {
		return errFull
	}
	return f.Rows.Put(bucket, key, value)
}

// TestFailedWrites: wherever a checkpoint fails, the error says so, all parts learn of it, and
// as much is due again as before.
func TestFailedWrites(t *testing.T) {
	x := newThings()
	for i := range 3 {
		x.put(fmt.Sprint(i))
	}
	before := x.file.Changes()
	for room := range 8 { // three things, three messages and the row of everything else
		c, p := x.file.Freeze(nil), &part{}
		c.Add(p)
		err := c.Write(&full{statefiletest.Rows{}, room}, func(step func()) { step() })
		if (room == 7) != (err == nil) || err != nil && !errors.Is(err, errFull) {
			t.Fatalf("with room for %d rows: %v", room, err)
		}
		c.Done(err)
		if len(p.done) != 1 || p.done[0] != (err == nil) {
			t.Errorf("with room for %d rows a part was told %v", room, p.done)
		}
		if after := x.file.Changes(); err != nil && (after != before || x.file.Dirty() != 3) {
			t.Errorf("with room for %d rows %d are to be written, %+v; before it was %+v", room, x.file.Dirty(), after, before)
		}
	}
	if left := x.file.Changes(); left != (body.Changes{}) || x.file.Dirty() != 0 {
		t.Errorf("after a checkpoint %+v is due", left)
	}
}

// TestShortSteps: however many rows a checkpoint has, it holds the lock for a few at a time.
func TestShortSteps(t *testing.T) {
	x := newThings()
	const many = 5*StepRows + 1
	for i := range many {
		x.put(fmt.Sprint(i))
	}
	c := x.file.Freeze(nil)
	steps := 0
	if err := c.Write(statefiletest.Rows{}, func(step func()) {
		before := encoded(c)
		step()
		if n := encoded(c) - before; n > StepRows || n == 0 {
			t.Errorf("%d rows in one hold of the lock", n)
		}
		steps++
	}); err != nil {
		t.Fatal(err)
	}
	if c.Done(nil); steps != 6 {
		t.Errorf("%d rows took %d steps", many, steps)
	}
}

func encoded(c *Checkpoint) (n int) {
	for _, d := range c.dirty {
		if d.encoded {
			n++
		}
	}
	return n
}
