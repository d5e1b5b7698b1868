package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file fills the outboxes, lets the leader read them, and passes each answer of a target to the
// QoS 2 exchange or the Will that waits for it.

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

// HasFullOutbox reports whether the outbox for any target is full.
func (m *machine) HasFullOutbox() bool { return len(m.outboxes.Full()) > 0 }

// applyOutboxAnswered removes the entries that their target has answered. Entries that were
// removed before, by an answer or a fence, are not counted again.
func (m *machine) applyOutboxAnswered(c *shoalpb.OutboxAnswered) {
	if c.Diverged {
		m.sendAllRoutes()
	}
	box := m.outboxes.Find(c.Target)
	if box == nil {
		return
	}
	first, next := box.Range()
	end := min(c.UpTo+1, next)
	var codes map[uint64]shoalpb.Code // nearly always stays nil
	for _, a := range c.Refused {
		if a.N >= first && a.N < end {
			m.countRefusal(a.Code)
			if codes == nil {
				codes = make(map[uint64]shoalpb.Code)
			}
			codes[a.N] = a.Code
		}
	}
	for ; first < end; first++ {
		m.popOutbox(box, codes[first])
	}
}

// countRefusal counts a message that a target has refused. No subscriber misses one that was only not retained.
func (m *machine) countRefusal(code shoalpb.Code) {
	if code != shoalpb.Code_CODE_RETAIN_FULL || !m.rules.RefusesWholeMessages {
		m.loseOne("", loss.Refused)
	}
}

// popOutbox removes the oldest entry, which its target has answered with code, and notifies
// whatever waits for it.
func (m *machine) popOutbox(box *outbox.Outbox, code shoalpb.Code) {
	e, p := m.outboxes.Pop(box)
	if e.Waiter == nil {
		return
	}
	switch w := e.Waiter.Of.(type) {
	case *exchange:
		m.exchangeAnswered(w, p, code)
	case *pendingWill:
		m.willAnswered(w, p)
	}
}

// dropDeadOutboxEntry drops and counts the oldest entry of the outbox for a dead process, and releases
// whatever waits for it. If the outbox is empty, it removes the outbox. It returns false if there is no
// outbox.
func (m *machine) dropDeadOutboxEntry(p *process) bool {
	box := m.outboxes.Find(&shoalpb.Target{Node: p.node, Boot: p.boot})
	if box == nil {
		return false
	}
	if first, next := box.Range(); first == next {
		m.outboxes.Remove(box)
		return true
	}
	e := box.First()
	m.handleDeadTarget(p.node, &e.Body, nil, e.Picks, box.WasSent())
	m.popOutbox(box, shoalpb.Code_CODE_DONE)
	return true
}

// SentToShards visits the outboxes for other shards: the number of the oldest entry, and the
// number that the next entry will get.
func (m *machine) SentToShards(yield func(group uint32, first, next uint64)) {
	for _, x := range m.outboxes.Meta() {
		if x.Target.Group > 0 {
			yield(x.Target.Group, x.Base, x.Next)
		}
	}
}

// SentToProcesses visits the outboxes for nodes' processes, and the number that the next entry
// will get.
func (m *machine) SentToProcesses(yield func(t *shoalpb.Target, next uint64)) {
	for _, x := range m.outboxes.Meta() {
		if x.Target.Node != "" {
			yield(x.Target, x.Next)
		}
	}
}

// OutboxTargets visits the living targets with unanswered entries, in order of (group,
// node, boot). A target is shared: read only.
func (m *machine) OutboxTargets(yield func(*shoalpb.Target) bool) {
	m.outboxes.Targets(func(t *shoalpb.Target, entries int) bool {
		return entries == 0 || m.processes.isDead(t) || yield(t)
	})
}

// Missing is a command whose message is not in memory.
type Missing = outbox.Missing

// Outbox returns unanswered entries for a target as commands, without gaps, beginning with
// the oldest one after the number after. It returns at least one if there is any, then as
// many as fit into maxBytes. first is the number of the first one. Messages contain the
// rest of their Message Expiry Interval at now, which is the shard's clock as its leader
// knows it. Messages are shared: read only. missing lists the commands whose message has
// left memory.
func (m *machine) Outbox(t *shoalpb.Target, after uint64, maxBytes int, now uint64) (first uint64, commands []*shoalpb.Command, missing []Missing) {
	return m.outboxes.Read(t, after, maxBytes, now)
}

// OutboxStoredAt returns when the message of an entry that Outbox has just returned was stored.
func (m *machine) OutboxStoredAt(t *shoalpb.Target, n uint64) uint64 {
	return m.outboxes.StoredAt(t, n)
}

// Retaining marks how far the shard had got, at some time, with sending on the retained messages that
// are due or in its outboxes.
type Retaining struct {
	due      uint64 // number of the next due message
	outboxes outbox.Mark
}

// RetainedDue returns the mark for the messages that are due now.
func (m *machine) RetainedDue() Retaining { return Retaining{due: m.due.Next()} }

// RetainedSent returns the mark for the present contents of the outboxes. ok reports whether all
// retained messages that were due at the earlier mark have reached the outboxes. A Will that still
// waits for its connection does not count, because it has not been matched yet.
func (m *machine) RetainedSent(at Retaining) (sent Retaining, ok bool) {
	for d := range m.due.All {
		if d.ID < at.due && d.Body.Retain && d.Pick == nil && !m.willAwaitsDrain(d) {
			return Retaining{outboxes: m.outboxes.Mark()}, false
		}
	}
	return Retaining{outboxes: m.outboxes.Mark()}, true
}

// RetainedPassed returns how many retained messages the shard has passed on since the process began.
// sent reports whether none is due, answered whether the targets have answered those in the outboxes.
func (m *machine) RetainedPassed(known func(*shoalpb.Target) uint64) (passed uint64, sent, answered bool) {
	at, sent := m.RetainedSent(m.RetainedDue())
	return m.outboxes.Retained(), sent, m.RetainedAnswered(at, known)
}

// RetainedAnswered reports whether the targets have answered everything that was in the outboxes at a
// mark. answered returns the last number that a target has answered, because entries stay in the outbox
// until the answer is committed.
func (m *machine) RetainedAnswered(at Retaining, answered func(*shoalpb.Target) uint64) bool {
	return m.outboxes.HasAnswered(at.outboxes, answered)
}

// HasUnsentRoutes reports whether the directory has yet to confirm route changes of this shard.
func (m *machine) HasUnsentRoutes() bool {
	o := m.outboxes.Find(outbox.Directory)
	if o == nil {
		return false
	}
	first, next := o.Range()
	return first < next
}
