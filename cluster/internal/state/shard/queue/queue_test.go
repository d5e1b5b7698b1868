//test:package serial

package queue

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

// session is the owner of a queue, as a shard has it.
type session struct {
	Queue
	statefile.Tracked
}

func (s *session) Key() (bucket, name string, number uint64) { return statefile.BucketSessions, "c", 0 }

func (s *session) Row(enc statefile.Encoder) []byte {
	row := &shoalpb.SessionRow{NextSeq: s.NextSeq, SentHi: s.SentHi, OpenSentHi: s.OpenSentHi, UnseenSeq: s.Unseen()}
	row.Queue, row.Shares, row.QueueRows = s.Record(enc.Use, false)
	return statefile.Encode(row)
}

// fixture is a shard that has one session and nothing else.
type fixture struct {
	bodies *body.Store
	file   *statefile.File
	pool   *Pool
	s      *session
}

func newFixture(segment, unrowed int) *fixture {
	f := &fixture{bodies: body.NewStore(), s: &session{Queue: Queue{NextSeq: 1}}}
	f.file = statefile.New(f.bodies, nil)
	f.pool = NewPool(f.file, f.bodies, segment, unrowed)
	f.pool.HasRows = true
	return f
}

// push adds an entry with a message.
func (f *fixture) push(payload string, r Ref) {
	f.file.Touch(f.s)
	var b *body.Body
	r.Body = f.bodies.Use(&b, &shoalpb.Message{Payload: []byte(payload)}, 0)
	f.s.Push(f.pool, f.s, r)
}

// save writes what has changed to the state file.
func (f *fixture) save(file statefiletest.Rows) error {
	c := f.file.Freeze(nil)
	err := c.Write(file, func(step func()) { step() })
	c.Done(err)
	return err
}

// restore reads the session back from its rows.
func restore(file statefiletest.Rows, segment, unrowed int) (*fixture, error) {
	f := newFixture(segment, unrowed)
	bodies := f.bodies.Restore(1 << 30)
	queues := NewRestorer(f.pool, bodies)
	for _, step := range []struct {
		bucket string
		row    func(k, v []byte) error
	}{
		{statefile.BucketBodies, func(k, v []byte) error {
			m, at, err := statefile.DecodeBody(v)
			seq, _ := statefile.NumberOf(k)
			bodies.Add(m, seq, at, false)
			return err
		}},
		{statefile.BucketQueues, queues.Segment},
		{statefile.BucketSessions, func(k, v []byte) error {
			row := &shoalpb.SessionRow{}
			if err := statefile.Decode(v, row); err != nil {
				return err
			}
			f.s.NextSeq, f.s.SentHi, f.s.OpenSentHi = row.NextSeq, row.SentHi, row.OpenSentHi
			return queues.Queue(&f.s.Queue, f.s, string(k), row)
		}},
	} {
		if err := file.Scan(step.bucket, step.row); err != nil {
			return nil, fmt.Errorf("%s: %w", step.bucket, err)
		}
	}
	return f, queues.Done()
}

// text is all that is in the queue.
func (f *fixture) text() string {
	text := fmt.Sprint(f.s.NextSeq, f.s.SentHi, f.s.Len(), f.s.Bytes())
	for seq, r := f.s.Next(0, false); r != nil; seq, r = f.s.Next(seq+1, false) {
		text += fmt.Sprintf(" %d:%s/%d%s", seq, r.Body.Message.Payload, r.Flag, r.From.Text())
	}
	return text
}

// TestSparseQueue: a session has come from another shard with a few entries that its client has not acknowledged, far
// apart. Then many of its unsent messages are dropped, and the others get new numbers. All must come back from the rows.
func TestSparseQueue(t *testing.T) {
	f, file := newFixture(SegmentRefs, RowRefs), statefiletest.Rows{}
	for _, seq := range []uint64{1, 100, 200} {
		f.s.NextSeq = seq
		f.push(fmt.Sprint("sent ", seq), Ref{Flag: 1})
	}
	f.s.Continue(300, 299, 0)
	f.push("unsent 300", Ref{Flag: 1})
	f.s.NextSeq = 400
	f.push("unsent 400", Ref{Flag: 1})
	f.s.CloseHoles(f.pool)
	if f.s.NextSeq != 302 {
		t.Fatalf("the next number is %d", f.s.NextSeq)
	}
	if err := f.save(file); err != nil {
		t.Fatal(err)
	}
	got, err := restore(file, SegmentRefs, RowRefs)
	if err != nil {
		t.Fatal(err)
	}
	if got.text() != f.text() {
		t.Errorf("restored %s\nnot %s", got.text(), f.text())
	}
}

// TestRandom does random things to a queue. It must always have what a plain list of its
// messages has, count it rightly, and come back from its rows, also after other segments.
func TestRandom(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		segment, unrowed := rapid.IntRange(1, 9).Draw(t, "segment"), rapid.IntRange(1, 9).Draw(t, "unrowed")
		f, file := newFixture(segment, unrowed), statefiletest.Rows{}
		var want []string // payloads, the oldest first
		pushed := 0
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			switch rapid.IntRange(0, 10).Draw(t, "step") {
			case 0, 1, 2, 3, 4:
				r := Ref{Flag: Flag(rapid.IntRange(0, 2).Draw(t, "qos"))}
				if rapid.Bool().Draw(t, "shared") {
					r.From = &Origin{IDs: []uint32{7}, Share: "$share/g/t"}
				}
				pushed++
				want = append(want, fmt.Sprint(pushed))
				f.push(want[len(want)-1], r)
			case 5, 6, 7:
				if f.s.Len() == 0 {
					continue
				}
				at := rapid.IntRange(0, f.s.Len()-1).Draw(t, "finished")
				seq, _ := f.s.Next(0, false)
				for range at {
					seq, _ = f.s.Next(seq+1, false)
				}
				f.s.Finish(f.pool, seq)
				want = slices.Delete(want, at, at+1)
				f.s.CloseHoles(f.pool)
			case 8:
				f.file.Touch(f.s)
				f.s.Advance(1, 0)
			case 9: // numbers are missing in queues that came from a backup or another shard
				f.file.Touch(f.s)
				f.s.NextSeq += uint64(rapid.IntRange(1, 200).Draw(t, "missing"))
			case 10:
				if err := f.save(file); err != nil {
					t.Fatal(err)
				}
				rows := 0
				if e := f.s.Queue.entries; e != nil {
					rows = e.rows
				}
				if n := len(file[statefile.BucketQueues]); n != rows {
					t.Fatalf("%d rows of queues are in the file, not %d", n, rows)
				}
				if len(file[statefile.BucketSessions]) == 0 {
					continue
				}
				got, err := restore(file, segment, unrowed)
				if err != nil {
					t.Fatal(err)
				}
				if got.text() != f.text() {
					t.Fatalf("restored %s\nnot %s", got.text(), f.text())
				}
				if rapid.Bool().Draw(t, "restart") {
					got.bodies.Restore(1 << 30).SetLastSeq(f.bodies.LastSeq())
					f = got
				}
			}
			if err := f.s.Check(f.pool); err != nil {
				t.Fatal(err)
			}
			var got []string
			for seq, r := f.s.Next(0, false); r != nil; seq, r = f.s.Next(seq+1, false) {
				got = append(got, string(r.Body.Message.Payload))
			}
			if !slices.Equal(got, want) {
				t.Fatalf("the queue has %v, not %v", got, want)
			}
		}
	})
}
