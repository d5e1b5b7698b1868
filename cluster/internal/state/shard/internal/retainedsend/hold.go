package retainedsend

import (
	"iter"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets the retained messages of a SUBSCRIBE come before the live messages that its new subscriptions bring. Those are
// held in the session's row, and are then delivered as if they had just come.

// Other values need a new log format.
const (
	// MaxStallMs is how long live messages are held for sends that make no progress.
	MaxStallMs = 2000
	// The sessions of a shard that have holds share MaxHoldBytes for such messages. It is less than a leader keeps of QoS 0 for
	// one node, because they are released together. Each counts heldOverheadBytes more than its content.
	MaxHoldBytes      = 6 << 20
	heldOverheadBytes = 192
	// maxHolds bounds the work for a session that sends many SUBSCRIBEs at once. Further ones join the last.
	maxHolds = 64
)

// hold is one SUBSCRIBE, until the client has its retained messages.
type hold struct {
	filters []string // of its new subscriptions
	// firstSend and lastSend enclose the numbers of its sends.
	firstSend, lastSend uint64
	// pagesEnd is the number of the queue entry behind its latest page, 0 before the first.
	pagesEnd uint64
	waiting  []Held
}

// Held is a copy of a live message that has waited since AtMs.
type Held struct {
	Message *shoalpb.Message
	From    *queue.Origin
	AtMs    uint64
	QoS     uint8
	Retain  bool
}

func (c *Held) bytes() int {
	return body.ContentBytes(c.Message) + 4*len(c.From.List()) + heldOverheadBytes
}

// holds are those of one session, oldest first.
type holds struct {
	list []*hold
	// movedMs is when a page was last queued or acknowledged, or the wait began.
	movedMs uint64
	// dueMs is when one of the held messages will have spent half of its lifetime.
	dueMs uint64
	// byTopic says where messages of a topic are held. All later ones must wait there too.
	byTopic map[string]*hold
	// messages and bytes count what is held, and queued and queuedBytes the part with QoS 1 and 2.
	messages, bytes, queued, queuedBytes int
}

// endMs returns when the held messages have to pass.
func (all *holds) endMs() uint64 { return min(all.movedMs+MaxStallMs, all.dueMs) }

// index records that h holds c. Only half of its lifetime may pass so: the rest is for the time in which the client catches up.
func (all *holds) index(h *hold, c *Held) {
	all.byTopic[c.Message.Topic] = h
	if lifetime := c.Message.ExpiryMs; lifetime != nil {
		all.dueMs = min(all.dueMs, c.AtMs+*lifetime/2)
	}
}

func (all *holds) count(c *Held, sign int) {
	all.messages += sign
	all.bytes += sign * c.bytes()
	if c.QoS > 0 {
		all.queued += sign
		all.queuedBytes += sign * body.ContentBytes(c.Message)
	}
}

func (x *State) hasHolds() bool { return x != nil && x.holds != nil }

func (x *State) hasHeld() bool { return x.hasHolds() && x.holds.messages > 0 }

func (x *State) holdsTopic(name string) bool { return x.hasHeld() && x.holds.byTopic[name] != nil }

// HeldTopics visits the topics of the held messages, in no order.
func (x *State) HeldTopics() iter.Seq[string] {
	var byTopic map[string]*hold
	if x.hasHeld() {
		byTopic = x.holds.byTopic
	}
	return maps.Keys(byTopic)
}

func (t *Store) ensureHolds(x *State) *holds {
	if x.holds == nil {
		x.holds = &holds{}
		t.holding++
	}
	return x.holds
}

// BeginHold follows a SUBSCRIBE that has added filters, and begun the sends from the number firstSend on.
func (t *Store) BeginHold(x *State, filters []string, firstSend uint64) {
	all := t.ensureHolds(x)
	if len(all.list) < maxHolds {
		all.list = append(all.list, &hold{firstSend: firstSend})
	}
	last := all.list[len(all.list)-1]
	last.filters, last.lastSend = append(last.filters, filters...), t.lastID
}

func (h *hold) has(r *send) bool { return h.firstSend <= r.id && r.id <= h.lastSend }

// delays reports whether a copy with this QoS could come before a retained message of h. One of QoS 1 or 2 follows the
// pages in the queue. One of QoS 0 bypasses the queue, and so waits until the client has acknowledged them.
func (h *hold) delays(x *State, qos uint8) bool {
	isUnread := h.pagesEnd > 0 && x.queue.Len() > 0 && !x.queue.HasPassed(h.pagesEnd-1)
	return qos == 0 && isUnread || slices.ContainsFunc(x.sends, func(r *send) bool { return h.has(r) && !r.awaitsTail() })
}

// MayHold reports whether some copy of a message with this topic may be held.
func (x *State) MayHold(name string) bool {
	return x.hasHolds() && (x.holds.byTopic[name] != nil || slices.ContainsFunc(x.holds.list, func(h *hold) bool {
		return slices.ContainsFunc(h.filters, func(filter string) bool { return topic.MatchOne(filter, name) })
	}))
}

// holdFor returns the hold that a copy has to wait in, or nil. If it is for the subscriptions of several, that is the oldest.
// A copy that is also for an older subscription does not wait, nor does one that replaces a retained message.
func (t *Store) holdFor(x *State, c Copy, brings func(filter string) bool) (oldest *hold) {
	if h := x.holds.byTopic[c.Message.Topic]; h != nil || t.Replaces(x, c) {
		return h
	}
	others := c.Subscriptions
	for _, h := range x.holds.list {
		had := others
		for _, filter := range h.filters {
			if topic.MatchOne(filter, c.Message.Topic) && brings(filter) {
				others--
			}
		}
		if oldest == nil && others < had && (len(h.waiting) > 0 || h.delays(x, c.QoS)) {
			oldest = h
		}
	}
	if others > 0 {
		return nil
	}
	return oldest
}

// Hold holds a copy if it has to wait, and reports whether it does. brings says whether the session still has a subscription
// with a filter, and c is for it.
//
// The sends learn of a retained message at once, so that no page brings it before an older message that is held. They learn of
// any other only when it is delivered, so that a page still brings the retained message of its topic.
func (t *Store) Hold(s Session, c Copy, brings func(filter string) bool) bool {
	x := s.State
	if !x.hasHolds() {
		return false
	}
	h := t.holdFor(x, c, brings)
	if t.NoteMoved(x, h != nil && !x.hasHeld()); h == nil {
		return false
	}
	held := Held{Message: c.Message, From: c.From, AtMs: t.now.Clock, QoS: c.QoS, Retain: c.Retain}
	if !t.hasRoomToHold(s, &held) {
		if t.endHolds(x); !x.hasHeld() { // otherwise it has to follow those
			return false
		}
	}
	if c.Message.Retain {
		isValue := t.Replaces(x, c)
		if t.MustStayLive(s, c) {
			t.keep(x, h, held)
		}
		held.Retain = held.Retain || isValue
		t.NoteLatest(x, c.Message)
		t.NoteQueued(x, c, isValue, 0)
	}
	t.keep(x, h, held)
	return true
}

// hasRoomToHold reports whether c may wait besides all that s has held already. It must not depend on what other sessions
// have got of the same message, because replicas visit them in different orders. Only half of the queue's room may be held: the
// rest is for what comes while the client catches up.
func (t *Store) hasRoomToHold(s Session, c *Held) bool {
	all, size := s.State.holds, body.ContentBytes(c.Message)
	return all.bytes+c.bytes() <= MaxHoldBytes/t.holding &&
		(c.QoS == 0 || t.queues.FitsOwnLimits(s.Queue, 2*(all.queued+1), 2*(all.queuedBytes+size)))
}

func (t *Store) keep(x *State, h *hold, c Held) {
	all := x.holds
	if all.messages == 0 {
		all.byTopic, all.dueMs, t.waiting[x] = map[string]*hold{}, body.Never, struct{}{}
	}
	h.waiting = append(h.waiting, c)
	all.index(h, &c)
	all.count(&c, 1)
	if at := all.endMs(); at < t.checkMs {
		t.checkMs, t.deadlineMoved = at, true
	}
}
