//test:package serial

package due

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile/statefiletest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// fixture is a shard that has due messages and nothing else.
type fixture struct {
	bodies *body.Store
	file   *statefile.File
	list   *List
}

func newFixture() *fixture {
	f := &fixture{bodies: body.NewStore()}
	f.file = statefile.New(f.bodies, nil)
	f.list = NewList(f.file, f.bodies)
	return f
}

// restored reads the list back from its rows.
func restored(rows statefiletest.Rows, next uint64) (*fixture, error) {
	f := newFixture()
	bodies := f.bodies.Restore(1 << 30)
	f.list.Restore(next)
	err := rows.Scan(statefile.BucketBodies, func(k, v []byte) error {
		m, at, err := statefile.DecodeBody(v)
		seq, _ := statefile.NumberOf(k)
		bodies.Add(m, seq, at, false)
		return err
	})
	return f, errors.Join(err, rows.Scan(statefile.BucketDue, func(k, v []byte) error { return f.list.RestoreRow(k, v, bodies) }))
}

// text has everything that the list tells: the messages in their order, and the Wills of five
// connections.
func (f *fixture) text() string {
	text := fmt.Sprintf("%d, next %d, %d pinned:", f.list.Len(), f.list.Next(), f.bodies.Pinned())
	for m := range f.list.All {
		text += fmt.Sprintf(" %d=%s/%s%d%v%s", m.ID, m.Body.Message.Payload, m.Client, m.Conn, m.Pick.GetShare(), m.Login.GetUser())
	}
	for conn := uint64(1); conn <= 5; conn++ {
		if m := f.list.Will("c", conn); m != nil {
			text += fmt.Sprintf(" %d:%d", conn, m.ID)
		}
	}
	return text
}

// TestRandom adds and removes messages at random. The list must always be what a plain one is,
// and come back from its rows. A number that is gone finds nothing, ever: a late Dispatch
// must not distribute another message.
func TestRandom(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f, rows := newFixture(), statefiletest.Rows{}
		var want []*Message
		added := 0
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch rapid.IntRange(0, 4).Draw(t, "step") {
			case 0, 1:
				m := &Message{Client: "c"}
				conn := uint64(rapid.IntRange(1, 5).Draw(t, "conn"))
				if f.list.Will("c", conn) == nil {
					m.Conn, m.Login = conn, &shoalpb.Login{User: "ann"}
				} else {
					m.Pick = &shoalpb.Pick{Share: "$share/g/t"}
				}
				added++
				f.bodies.Use(&m.Body, &shoalpb.Message{Payload: fmt.Append(nil, added)}, 0)
				f.list.Add(m)
				want = append(want, m)
			case 2, 3:
				if len(want) == 0 {
					continue
				}
				at := rapid.IntRange(0, len(want)-1).Draw(t, "removed")
				m := want[at]
				want = slices.Delete(want, at, at+1)
				f.list.Remove(m)
				f.bodies.Drop(m.Body)
				if m.Conn != 0 && f.list.Will("c", m.Conn) != nil {
					t.Fatalf("the Will of %d is still there", m.Conn)
				}
			case 4:
				c := f.file.Freeze(nil)
				if err := c.Write(rows, func(step func()) { step() }); err != nil {
					t.Fatal(err)
				}
				c.Done(nil)
				again, err := restored(rows, f.list.Next())
				if err != nil {
					t.Fatal(err)
				}
				if again.text() != f.text() {
					t.Fatalf("restored %s\nnot %s", again.text(), f.text())
				}
			}
			if got := slices.Collect(f.list.All); !slices.Equal(got, want) || f.list.Len() != len(want) {
				t.Fatalf("the list has %v, want %v", got, want)
			}
			for id := range uint64(added) + 2 {
				at := slices.IndexFunc(want, func(m *Message) bool { return m.ID == id })
				if m := f.list.Find(id); (m == nil) != (at < 0) || m != nil && m != want[at] {
					t.Fatalf("number %d finds %v", id, m)
				}
			}
		}
	})
}

// TestWillsStayInMemory: apply needs the contents of a Will for its Dispatch. It does not need
// those of a message that only goes on to another member.
func TestWillsStayInMemory(t *testing.T) {
	f := newFixture()
	will, shared := &Message{Client: "c", Conn: 1}, &Message{Pick: &shoalpb.Pick{Share: "$share/g/t"}}
	for _, m := range []*Message{will, shared} {
		f.bodies.Use(&m.Body, &shoalpb.Message{Topic: "t"}, 0)
		f.list.Add(m)
	}
	c := f.file.Freeze(nil)
	if err := c.Write(statefiletest.Rows{}, func(step func()) { step() }); err != nil {
		t.Fatal(err)
	}
	c.Done(nil)
	f.bodies.Evict(1 << 20)
	if will.Body.Message == nil || shared.Body.Message != nil {
		t.Errorf("in memory are the Will: %t, the other: %t", will.Body.Message != nil, shared.Body.Message != nil)
	}
	f.list.Remove(will)
	f.bodies.Evict(1 << 20)
	if will.Body.Message != nil {
		t.Error("a Will that is no longer due stays in memory")
	}
}

// TestDamagedRows: a row that cannot be is an error that says what is wrong.
func TestDamagedRows(t *testing.T) {
	rows := statefiletest.Rows{}
	rows.Put(statefile.BucketBodies, statefile.NumberKey(1), statefile.Encode(&shoalpb.BodyRow{Message: &shoalpb.Message{Topic: "t"}}))
	key := func(id uint64) []byte { return statefile.RowKey(string(statefile.NumberKey(id)), 0) }
	good := statefile.Encode(&shoalpb.DueRow{Body: 1})
	for _, tc := range []struct {
		name       string
		key, value []byte
		want       string // in the error, "" for none
		corrupt    bool
	}{
		{name: "good", key: key(2), value: good},
		{name: "a number that was never given", key: key(3), value: good, want: "the next free one is 3", corrupt: true},
		{name: "a key that is too short", key: statefile.RowKey("2", 0), value: good, want: "the next free one is 3", corrupt: true},
		{name: "no key", value: good, want: "does not match", corrupt: true},
		{name: "a body that is not there", key: key(2), value: statefile.Encode(&shoalpb.DueRow{Body: 7}), want: "body 7 is missing", corrupt: true},
		{name: "noise", key: key(2), value: []byte{0xff}, want: "decode row"},
		{name: "a row of a newer build", key: key(2), value: append(slices.Clone(good), 0x98, 0x06, 0x01), want: "newer build"},
	} {
		damaged := rows.Clone()
		damaged.Put(statefile.BucketDue, tc.key, tc.value)
		_, err := restored(damaged, 3)
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) || errors.Is(err, statefile.ErrCorrupt) != tc.corrupt {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
}
