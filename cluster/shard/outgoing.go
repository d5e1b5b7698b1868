package shard

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/due"
	"github.com/shoalmq/shoal/cluster/shard/outbox"
	"github.com/shoalmq/shoal/cluster/shard/presence"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// applyDispatch distributes a due message, once. It does nothing if the message is not due any
// more: another Dispatch was first, or a DISCONNECT has discarded the Will.
func (m *machine) applyDispatch(c *shoalpb.Dispatch) {
	d := m.due.Find(c.Due)
	if d == nil {
		return
	}
	m.due.Remove(d)
	if d.Pick != nil {
		m.dispatchPick(d, c)
		m.bodies.Drop(d.Body)
		return
	}
	s := m.sessions.byClient[d.Client]
	if s.formerOf(d.Conn) == nil { // no connection waits for it
		m.distributeDue(d.Body, c, nil)
		m.bodies.Drop(d.Body)
		return
	}
	w := newPendingWill(s, d.Conn)
	m.distributeDue(d.Body, c, &w.Waiter)
	m.bodies.Drop(d.Body)
	if len(w.Pending) == 0 {
		m.settleWill(s, d.Conn)
		return
	}
	m.file.Touch(s)
	s.formerOf(d.Conn).will = w
}

func (m *machine) distributeDue(b *body.Body, c *shoalpb.Dispatch, w *outbox.Waiter) {
	m.distribute(&b, b.Message, c.Targets, c.Picks, w)
	if c.Retain != 0 {
		m.distributeRetained(&b, b.Message, c.Retain, w)
	}
}

// dispatchPick gives a message to a member at the first of c's targets. The message itself may
// have left memory.
func (m *machine) dispatchPick(d *due.Message, c *shoalpb.Dispatch) {
	if len(c.Targets) == 0 {
		m.counters.NoMember++
		return
	}
	b, p := d.Body, d.Pick
	to := c.Targets[0]
	returnable := m.hasFormat13() && to.Node == "" && to.Group != m.cfg.Group
	if c.Qos != 0 || c.Key != 0 || returnable {
		p = &shoalpb.Pick{
			Share: p.Share, Only: true, Passed: p.Passed, Without: p.Without, Qos: c.Qos,
			Hint: c.Key, Keyed: c.Key != 0, Returnable: returnable,
		}
	}
	m.distribute(&b, b.Message, c.Targets[:1], []*shoalpb.TargetPick{{Target: to, Pick: p}}, nil)
}

// applyAnnounce publishes the oldest changes of clients' statuses. It does nothing if another Announce
// was first.
func (m *machine) applyAnnounce(c *shoalpb.Announce) {
	if c.First != m.presence.First() {
		return
	}
	for _, run := range c.Runs {
		for range run.Count {
			s := m.presence.Take()
			if s == nil {
				return
			}
			m.file.Changed()
			message := presence.Message(s)
			var live, kept *body.Body
			m.distribute(&live, message, run.Targets, run.Picks, nil)
			group := m.cfg.Group // a client's status is kept where its session is
			if m.transfersDone == 0 {
				group = m.cfg.RegisterOf(message.Topic)
			}
			m.distributeRetained(&kept, presence.Retained(s, message), group, nil)
		}
	}
}

// Statuses returns the oldest changes of clients' statuses that wait for an Announce, at most this
// many, and the number of the first. They are shared: read only.
func (m *machine) Statuses(most int) (first uint64, list []*shoalpb.ClientStatus) {
	return m.presence.First(), slices.Clone(m.presence.Oldest(most))
}

// HasFullOutbox reports whether the outbox for any target is full.
func (m *machine) HasFullOutbox() bool { return len(m.outboxes.Full()) > 0 }

// applyOutboxAnswered removes the entries that their target has answered. Entries that were
// removed before, by an answer or a fence, are not counted again.
func (m *machine) applyOutboxAnswered(c *shoalpb.OutboxAnswered) {
	box := m.outboxes.Find(c.Target)
	if box == nil {
		return
	}
	first, next := box.Range()
	end := min(c.UpTo+1, next)
	var codes map[uint64]shoalpb.Code // nearly always stays nil
	for _, a := range c.Refused {
		if a.N >= first && a.N < end {
			m.counters.OutboxRefused++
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

// dropDeadOutboxEntry removes the oldest entry of the outbox for a dead process. When the outbox is
// empty it removes the outbox. It returns false if there is none. The entries are lost with
// the process and are counted; nothing waits for them any more.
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
	m.handleDeadTarget(&e.Body, nil, e.Picks, box.WasSent())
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

// Retaining is a mark: how far the shard had got with passing on retained messages at some
// time.
type Retaining struct {
	due      uint64 // number of the next due message
	outboxes outbox.Mark
}

// RetainedDue returns the mark for the messages that are due now.
func (m *machine) RetainedDue() Retaining { return Retaining{due: m.due.Next()} }

// RetainedSent returns the mark for the present contents of the outboxes. ok reports
// whether everything that was due at an earlier mark has got there. A Will that still waits
// for its connection does not count, because it has not been matched yet.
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

// RetainedAnswered reports whether the targets have answered everything that was in the
// outboxes at a mark. answered returns the last number that a target has answered: its entries may stay for longer.
func (m *machine) RetainedAnswered(at Retaining, answered func(*shoalpb.Target) uint64) bool {
	return m.outboxes.HasAnswered(at.outboxes, answered)
}
