package body

import (
	"bytes"
	"fmt"
	"maps"
	"testing"

	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// world is a store with the state file that its checkpoints write.
type world struct {
	*Store
	refs    map[*Body]int32
	digests map[*Body][]byte  // at first
	file    map[uint64]string // payloads, by number
	writing *Writing
	pins    map[*Body]int
}

func newWorld() *world {
	return &world{Store: NewStore(), refs: map[*Body]int32{}, digests: map[*Body][]byte{}, file: map[uint64]string{}, pins: map[*Body]int{}}
}

func payload(seq uint64) string { return fmt.Sprint("payload ", seq) }

func (w *world) add() {
	var b *Body
	b = w.Use(&b, &shoalpb.Message{Payload: []byte(payload(w.LastSeq() + 1))}, 0)
	w.refs[b], w.digests[b] = 1, b.Digest()
}

func (w *world) drop(b *Body) {
	w.Drop(b)
	if w.refs[b]--; w.refs[b] == 0 {
		delete(w.refs, b)
	}
}

func (w *world) freeze() {
	w.writing = w.Freeze()
	for b := range w.refs {
		w.writing.Use(b)
	}
}

// done ends a checkpoint. Like the state file, it writes all or nothing.
func (w *world) done(written bool) {
	if written {
		for _, b := range w.writing.Bodies() {
			w.file[b.Seq] = payload(b.Seq) // the frozen row, even if the message has gone since
		}
		for _, seq := range w.writing.Dead() {
			delete(w.file, seq)
		}
	}
	w.writing.Done(written)
	w.writing = nil
}

// check returns an error if a message that is still needed can be read nowhere.
func (w *world) check() error {
	for b := range w.refs {
		switch {
		case b.Message != nil && string(b.Message.Payload) != payload(b.Seq):
			return fmt.Errorf("body %d has the message %s", b.Seq, b.Message.Payload)
		case b.Message == nil && w.file[b.Seq] != payload(b.Seq):
			return fmt.Errorf("body %d is neither in memory nor in the file", b.Seq)
		case b.Message == nil && w.pins[b] > 0:
			return fmt.Errorf("body %d is pinned and not in memory", b.Seq)
		case !bytes.Equal(b.Digest(), w.digests[b]):
			return fmt.Errorf("the digest of body %d has changed", b.Seq)
		}
	}
	return w.Check(w.refs)
}

// TestNeededMessagesCanBeRead: whatever leaves memory, and whichever checkpoints fail, a message
// is in memory or in the file as long as anything refers to it, and in neither afterwards.
func TestNeededMessagesCanBeRead(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld()
		// pick returns a body that something refers to, nil if there is none.
		pick := func(t *rapid.T) *Body {
			bySeq := map[uint64]*Body{}
			for b := range w.refs {
				bySeq[b.Seq] = b
			}
			if len(bySeq) == 0 {
				return nil
			}
			at := rapid.IntRange(0, len(bySeq)-1).Draw(t, "body")
			for seq := uint64(1); ; seq++ {
				if b := bySeq[seq]; b != nil {
					if at--; at < 0 {
						return b
					}
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"add": func(*rapid.T) { w.add() },
			"use": func(t *rapid.T) {
				if b := pick(t); b != nil {
					w.Use(&b, nil, 0)
					w.refs[b]++
				}
			},
			"drop": func(t *rapid.T) {
				if b := pick(t); b != nil && w.pins[b] == 0 {
					w.drop(b)
				}
			},
			"pin": func(t *rapid.T) {
				if b := pick(t); b != nil && b.Message != nil {
					w.Pin(b)
					w.pins[b]++
				}
			},
			"unpin": func(t *rapid.T) {
				if b := pick(t); b != nil && w.pins[b] > 0 {
					w.Unpin(b)
					w.pins[b]--
				}
			},
			"evict": func(t *rapid.T) {
				before, evictable := w.Memory()
				freed, _ := w.Evict(rapid.IntRange(0, 5*Overhead).Draw(t, "bytes"))
				if after, left := w.Memory(); after != before-freed || left != evictable-freed {
					t.Fatalf("freed %d of %d bytes, and %d are left", freed, before, after)
				}
			},
			"checkpoint": func(t *rapid.T) {
				if w.writing == nil {
					w.freeze()
				} else {
					w.done(rapid.Bool().Draw(t, "written"))
				}
			},
			"": func(t *rapid.T) {
				if err := w.check(); err != nil {
					t.Fatal(err)
				}
			},
		})
		if w.writing != nil {
			w.done(true)
		}
		for b := range maps.Clone(w.refs) {
			for w.refs[b] > 0 {
				w.drop(b)
			}
		}
		w.freeze()
		w.done(true)
		if bytes, _ := w.Memory(); bytes+w.Bytes()+w.Count()+len(w.file) > 0 {
			t.Fatalf("nothing refers to a message, and left are %d bytes, %d bodies, and %v in the file", bytes, w.Count(), w.file)
		}
	})
}

// TestEvictListStaysShort: the list of messages that may leave memory does not grow with those
// that have come and gone.
func TestEvictListStaysShort(t *testing.T) {
	w := newWorld()
	w.add() // stays
	for range 10 {
		for range MinDead {
			w.add()
		}
		w.freeze()
		w.done(true)
		for b := range maps.Clone(w.refs) {
			if b.Seq > 1 {
				w.drop(b)
			}
		}
	}
	if n := w.Listed(); n > 2*MinDead {
		t.Errorf("%d messages are listed, and one is left", n)
	}
	if err := w.check(); err != nil {
		t.Error(err)
	}
}

// TestRestoreLeavesTheRestInTheFile: after a restart, memory has as many messages as there is
// room for, and those that apply needs.
func TestRestoreLeavesTheRestInTheFile(t *testing.T) {
	s := NewStore()
	r := s.Restore(3 * (Overhead + len(payload(1))))
	refs := map[*Body]int32{}
	for seq := uint64(1); seq <= 6; seq++ {
		r.Add(&shoalpb.Message{Payload: []byte(payload(seq))}, seq, 0, seq == 5)
		if unused, ok := r.Unused(); !ok || unused != seq {
			t.Errorf("body %d: unused is %d", seq, unused)
		}
		refs[r.Use(seq)] = 1
	}
	r.SetLastSeq(9)
	if r.Use(7) != nil || r.Len() != 6 || s.LastSeq() != 9 {
		t.Error("there are other bodies than those that were added")
	}
	for b := range refs {
		if want := b.Seq <= 3 || b.Seq == 5; (b.Message != nil) != want {
			t.Errorf("body %d is in memory: %v", b.Seq, !want)
		}
	}
	if err := s.Check(refs); err != nil {
		t.Error(err)
	}
}

// TestExpiry: the rest of the Message Expiry Interval counts from when the shard has stored the
// message. The stored message itself never changes.
func TestExpiry(t *testing.T) {
	ms := func(n uint64) *uint64 { return &n }
	for _, tc := range []struct {
		interval *uint64
		now      uint64
		left     *uint64
		expired  bool
	}{
		{nil, 1 << 40, nil, false},
		{ms(500), 1000, ms(500), false},
		{ms(500), 900, ms(500), false}, // the clock of a new leader may be a little behind
		{ms(500), 1499, ms(1), false},
		{ms(500), 1500, ms(0), true},
		{ms(500), 9999, ms(0), true},
		{ms(0), 1000, ms(0), true},
		{ms(Never), 1 << 40, ms(Never), false},
	} {
		b := newBody(&shoalpb.Message{ExpiryMs: tc.interval}, 1, 1000)
		m := b.Remaining(tc.now)
		if got := m.ExpiryMs; (got == nil) != (tc.left == nil) || got != nil && *got != *tc.left || b.IsExpired(tc.now) != tc.expired {
			t.Errorf("stored at 1000 for %v: at %d %v are left, expired %v", tc.interval, tc.now, got, b.IsExpired(tc.now))
		}
		if b.Message.ExpiryMs != tc.interval {
			t.Error("the stored message has changed")
		}
	}
}
