package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Live messages of QoS 0 bypass the queue, but the pages of a retained send do not, nor do messages that a member of a Shared
// Subscription has passed on. Their entries are light (queue.Flag.IsLight): they count for none of the limits of
// acknowledged messages. One limit for all queues bounds them. A page must not pass older messages of its topics, so it goes
// behind a tail, where its records count like any others until they reach the head.

const (
	// The light entries of a shard may take these parts of its limit for all queues, and of its disk budget.
	lightDivisor     = 8
	lightDiskDivisor = 64
	// minLightEntries and minLightBytes are enough for a fast retained send, however low those limits are. maxLightBytes bounds
	// what they take of a large disk.
	minLightEntries = 8192
	minLightBytes   = 1 << 20
	maxLightBytes   = 64 << 20
	// smallPageBytes is what a queue without light entries may always get, in queue.MinSendable messages.
	smallPageBytes = 16 << 10
)

// lightTotal counts the light entries of all queues.
type lightTotal struct{ entries, bytes int }

// light returns the number and the size of the entries of a queue that count for none of its limits: light and spare ones.
func (h Handle) light() (entries, bytes int) {
	spare := h.spare()
	if !h.HasLight {
		return spare.entries, spare.bytes
	}
	entries, bytes = h.head.Light()
	return entries + spare.entries, bytes + spare.bytes
}

// lightLen is the number of light.
func (h Handle) lightLen() int {
	entries, _ := h.light()
	return entries
}

// qos0Len is lightLen without the spare entries.
func (h Handle) qos0Len() int { return h.lightLen() - h.spare().entries }

func (h Handle) isLight(flag queue.Flag) bool { return h.HasLight && flag.IsLight() }

// Charge charges the entries of a head to their payer (sign 1), or takes that back (-1). The second must come before
// Handle.HasLight changes, and the first after it.
func (st *Store) Charge(h Handle, sign int) {
	if sign > 0 {
		h.countSpare()
	}
	entries, bytes := h.light()
	spare := h.spare()
	st.quotas.CountQueued(st.payerOf(h.Queue), sign*(h.head.Len()-entries), sign*h.head.Heavy())
	st.light.add(sign*(entries-spare.entries), sign*(bytes-spare.bytes))
	st.spare.add(sign*spare.entries, sign*spare.bytes)
}

func (t *lightTotal) add(entries, bytes int) { t.entries, t.bytes = t.entries+entries, t.bytes+bytes }

// chargeEntry is Charge for one entry.
func (st *Store) chargeEntry(h Handle, r *queue.Ref, sign int) {
	entries, bytes := 0, sign*queue.EntrySize(int(r.Body.Size), r.From, r.Flag)
	switch {
	case h.isLight(r.Flag):
		st.light.add(sign, bytes)
	case h.isSpare(r.Flag):
		st.spare.add(sign, bytes)
		h.denial().spare.add(sign, bytes)
	default:
		entries = sign
	}
	st.quotas.CountQueued(st.payerOf(h.Queue), entries, sign*r.Heavy())
}

// Light returns the number of the light and spare entries of all queues, and how many bytes of the bodies count as theirs. Many entries
// may share one body, so their sum could hide all other messages from the limit on disk.
func (st *Store) Light() (entries, bytes int) {
	return st.light.entries + st.spare.entries, min(st.light.bytes, 2*st.mostLightBytes()) + min(st.spare.bytes, st.mostLightBytes())
}

func (st *Store) mostLightBytes() int {
	if st.tails.budget == 0 {
		return maxLightBytes
	}
	return int(min(max(st.tails.budget/lightDiskDivisor, minLightBytes), maxLightBytes))
}

// LightRoom reduces the room for a page if there are too many light entries. Then a queue gets a small page, and only
// when its client has read the last one. So clients that hang stop no other retained send.
func (st *Store) LightRoom(h Handle, messages, bytes int) (int, int) {
	mostEntries := max(st.limits.Queued/lightDivisor, minLightEntries)
	switch {
	case uint64(st.light.entries) < mostEntries && st.light.bytes < st.mostLightBytes():
		return messages, bytes
	case h.qos0Len() > 0:
		return 0, bytes
	}
	return min(messages, queue.MinSendable), min(bytes, smallPageBytes)
}

// offerLight is Offer for a light entry. Pages are paced, so only a message that was passed on may be too much.
func (st *Store) offerLight(h Handle, b **body.Body, e Entry) Placement {
	if e.From.IsShared() && (!h.Attached || h.qos0Len() >= queue.MaxSendable) {
		st.lose(h, Loss{Reason: loss.QueueFull, Count: 1, Limit: shoalpb.LimitMessages, Message: e.Message})
		return Dropped
	}
	e.HeadOnly = e.HeadOnly || e.From.IsShared()
	return st.Force(h, b, e)
}
