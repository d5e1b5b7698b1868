package retainedsend

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets held messages pass. Whatever may end a wait only marks its session as moved. After each command, the shard
// calls Release for these.

// notePage records that r has queued a page, or has passed topics without a message for the session.
func (t *Store) notePage(x *State, r *send, isEmpty bool) {
	if !x.hasHolds() {
		return
	}
	for _, h := range x.holds.list {
		if h.has(r) && !isEmpty {
			h.pagesEnd = x.queue.EndSeq()
		}
	}
	t.NoteMoved(x, true)
}

// NoteMoved must follow the removal of entries from the session's queue. isProgress says that the client has come closer to
// the end of its retained messages.
func (t *Store) NoteMoved(x *State, isProgress bool) {
	if !x.hasHolds() {
		return
	}
	t.touch(x)
	t.moved[x] = struct{}{}
	if isProgress {
		x.holds.movedMs = t.now.Clock
	}
}

// NoteAllMoved must follow a time in which the shard has left out calls of Release.
func (t *Store) NoteAllMoved() {
	for x := range t.waiting {
		t.NoteMoved(x, false)
	}
}

// endHolds lets live messages pass from the end of this command on.
func (t *Store) endHolds(x *State) {
	t.NoteMoved(x, false)
	for _, h := range x.holds.list {
		h.lastSend, h.pagesEnd = 0, 0
	}
}

// NextRelease returns when to call EndStalled. ok is false if no message is held.
func (t *Store) NextRelease() (clockMs uint64, ok bool) { return t.checkMs, len(t.waiting) > 0 }

// EndStalled ends the holds that have made no progress for MaxStallMs while they have messages, and those whose messages are due.
func (t *Store) EndStalled() {
	if t.now.Clock < t.checkMs {
		return
	}
	t.checkMs = body.Never
	for x := range t.waiting {
		if at := x.holds.endMs(); at <= t.now.Clock {
			t.endHolds(x)
		} else {
			t.checkMs = min(t.checkMs, at)
		}
	}
}

// HasMoved reports whether Moved would visit a session.
func (t *Store) HasMoved() bool { return len(t.moved) > 0 }

// Moved visits the sessions that may have something to Release, and forgets them. All replicas get them in the same order,
// because the shard numbers bodies.
func (t *Store) Moved(yield func(statefile.Object) bool) {
	for _, x := range slices.SortedFunc(maps.Keys(t.moved), func(a, b *State) int { return strings.Compare(a.client, b.client) }) {
		if !yield(x.row) {
			return
		}
		delete(t.moved, x)
	}
}

// Release visits the messages that no hold delays any more, and forgets the holds that are over. The shard has to deliver each
// before it takes the next, and must take all.
func (t *Store) Release(x *State) iter.Seq[Held] {
	return func(yield func(Held) bool) {
		if !x.hasHolds() {
			return
		}
		all := x.holds
		had := all.messages
		all.list = slices.DeleteFunc(all.list, func(h *hold) bool {
			isOver := !h.delays(x, 0)
			if !isOver && h.delays(x, 1) {
				return false
			}
			for len(h.waiting) > 0 && (isOver || h.waiting[0].QoS > 0) {
				c := h.waiting[0]
				h.waiting[0], h.waiting = Held{}, h.waiting[1:]
				all.count(&c, -1)
				yield(c)
			}
			return isOver
		})
		if all.messages < had {
			t.indexHeld(x)
		}
		if len(all.list) == 0 {
			x.holds = nil
			t.holding--
		}
	}
}

// indexHeld must follow the removal of held messages.
func (t *Store) indexHeld(x *State) {
	all := x.holds
	clear(all.byTopic)
	all.dueMs = body.Never
	for _, h := range all.list {
		for i := range h.waiting {
			all.index(h, &h.waiting[i])
		}
	}
	if all.messages == 0 {
		all.byTopic = nil
		delete(t.waiting, x)
	}
}

// detachHolds ends the holds of a connection, and removes its messages of QoS 0.
func (t *Store) detachHolds(x *State) (lost []*shoalpb.Message) {
	if !x.hasHolds() {
		return nil
	}
	t.endHolds(x)
	for _, h := range x.holds.list {
		h.waiting = slices.DeleteFunc(h.waiting, func(c Held) bool {
			if c.QoS == 0 {
				x.holds.count(&c, -1)
				lost = append(lost, c.Message)
			}
			return c.QoS == 0
		})
	}
	t.indexHeld(x)
	return lost
}

// DiscardHolds forgets the holds of a session that ends, with their messages.
func (t *Store) DiscardHolds(x *State) {
	if x.hasHolds() {
		x.holds = nil
		t.holding--
		delete(t.waiting, x)
		delete(t.moved, x)
	}
}
