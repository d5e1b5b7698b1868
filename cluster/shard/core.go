package shard

import (
	"cmp"

	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/due"
	"github.com/shoalmq/shoal/cluster/shard/outbox"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Applied returns the index of the last applied entry.
func (m *machine) Applied() uint64 { return m.applied }

// Clock returns the shard's time in milliseconds.
func (m *machine) Clock() uint64 { return m.clock }

// Anchor returns the wall time, in milliseconds since 1970, that belonged to clockMs of the
// shard's clock at the last anchor. wallMs is 0 if there was none.
func (m *machine) Anchor() (wallMs, clockMs uint64) { return m.anchorWallMs, m.anchorClockMs }

// LastAnchor returns the whole anchor, nil if there is none. Its readings are shared: read only.
func (m *machine) LastAnchor() *shoalpb.Tick {
	if m.anchorWallMs == 0 {
		return nil
	}
	return &shoalpb.Tick{WallMs: m.anchorWallMs, ClockMs: m.anchorClockMs, Readings: m.anchorReadings}
}

// Limits returns the limits in force.
func (m *machine) Limits() Limits { return m.limits }

// beginEntry sets the index, the time and the format from an entry.
func (m *machine) beginEntry(index uint64, e *shoalpb.Entry) {
	m.applied = index
	m.clock = max(m.clock, e.ClockMs)
	m.format = max(m.format, min(e.Format, newestFormat))
}

// applyTick records an anchor: see package timekeeper. A Tick also advances the
// clock and lets deadlines pass, but every entry does that.
func (m *machine) applyTick(t *shoalpb.Tick) {
	if t.WallMs != 0 {
		m.anchorWallMs, m.anchorClockMs, m.anchorReadings = t.WallMs, cmp.Or(t.ClockMs, m.clock), t.Readings
	}
}

// batchPosition is a batch while its commands are applied.
type batchPosition struct {
	batch *shoalpb.Batch
	// firstConn is the number that a connection gets if the command at place 0 of batch opens
	// it. place is the place of the running command.
	firstConn, position uint64
}

// endedEntries counts the queue entries that have ended with their sessions, for deadlineRefs. Those that other
// members of Shared Subscriptions are to get cost more than others.
func (m *machine) endedEntries() uint64 {
	if m.isFormat1() {
		return m.counters.SessionEnded
	}
	return m.counters.SessionEnded + m.counters.Redispatched
}

// useBody adds a reference to the body in *b. If *b is nil, it makes the body from message.
func (m *machine) useBody(b **body.Body, message *shoalpb.Message) *body.Body {
	return m.bodies.Use(b, message, m.clock)
}

// inSlots reports whether the slot of a client is among slots.
func (m *machine) inSlots(slots []byte, client string) bool {
	return hasSlot(slots, m.cfg.SlotOf(client))
}

// hasSlot reports whether a slot is among slots, which has a bit for each.
func hasSlot(slots []byte, slot int) bool { return slots[slot/8]&(1<<(slot%8)) != 0 }

// payerOf returns the user that a session's memory is charged to.
func (m *machine) payerOf(s *session) *quota.Payer { return m.quotas.At(s.payer) }

// mayHoldBytes reports whether a user may use more bytes for subscriptions and Wills.
func (m *machine) mayHoldBytes(user uint64, more int) bool {
	return m.isFormat1() || m.quotas.MayHold(m.limits.HeldBytes, user, more, true)
}

// filterSurcharge returns what a subscription costs its user in addition to subscriptionBytes. If a filter
// has more than bearers subscribers, nobody else pays for it: all of them may belong to one user.
func (m *machine) filterSurcharge(filter string) int {
	return max(filterBytes(filter)/m.cfg.maxChargedSubscribers-subscriptionBytes, 0)
}

// pushOutbox adds an entry to the outbox for t, and notifies the leader.
func (m *machine) pushOutbox(t *shoalpb.Target, e outbox.Entry) outbox.Pending {
	if m.eff == nil {
		return m.outboxes.Push(t, e, nil)
	}
	return m.outboxes.Push(t, e, &m.eff.OutboxGrew)
}

// pushRoute sends a route change to the directory, and returns the number of the change.
func (m *machine) pushRoute(r *shoalpb.RouteChange) uint64 {
	return m.pushOutbox(outbox.Directory, outbox.Entry{Route: r}).Number()
}

// addDue makes a message due. The list takes over the caller's reference to its body.
func (m *machine) addDue(d *due.Message) {
	m.due.Add(d)
	m.notifyDue()
}

// notifyDue notifies the leader that there may be messages to dispatch.
func (m *machine) notifyDue() {
	if m.eff != nil {
		m.eff.DueGrew = true
	}
}

// redispatch makes a message due for another member of the Shared Subscription in p. If p
// is nil (too many members have passed the message on) or the QoS is 0, the message is
// dropped and counted. message is nil if it has left memory; then *b is its body.
func (m *machine) redispatch(b **body.Body, message *shoalpb.Message, p *shoalpb.Pick, qos uint8) {
	if p == nil || qos == 0 {
		m.counters.NoMember++
		return
	}
	m.addDue(&due.Message{Body: m.useBody(b, message), Pick: &shoalpb.Pick{Share: p.Share, Only: true, Passed: p.Passed, Without: p.Without}})
}
