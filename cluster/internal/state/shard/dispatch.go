package shard

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/due"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/presence"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file handles messages that the shard itself publishes: Wills, messages that need another member
// of a Shared Subscription, and the status changes of clients. A shard does not know the routes, so
// they wait until the leader has matched them and proposes a Dispatch or an Announce.

// Due is a message that has to be dispatched.
type Due struct {
	ID uint64
	// Message may be nil if Pick is set: the message was evicted from memory.
	Message *shoalpb.Message
	// Pick, if not nil, names the Shared Subscription that alone gets the message.
	Pick *shoalpb.Pick
	// QoS is the QoS with which the message was published.
	QoS uint8
	// Stored says where the message is if it was evicted from memory.
	Stored Stored
	// Login is that of a Will, or nil.
	Login *shoalpb.Login
	// Until is when the message expires, on the shard's clock.
	Until uint64
}

// Due visits the messages that may be dispatched now, the oldest first. The messages are
// shared: read only.
func (m *machine) Due(yield func(Due) bool) {
	for d := range m.due.All {
		if d.Seq == 0 && !m.willAwaitsDrain(d) && !yield(Due{d.ID, d.Body.Message, d.Pick, d.Body.QoS, d.Body.Stored(), d.Login, d.Body.Until}) {
			return
		}
	}
}

// HasDue reports whether messages wait for a Dispatch.
func (m *machine) HasDue() (some bool) {
	m.Due(func(Due) bool {
		some = true
		return false
	})
	return some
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

// applyDispatch distributes a due message, once. It does nothing if the message is not due any
// more: another Dispatch was first, or a DISCONNECT has discarded the Will.
func (m *machine) applyDispatch(c *shoalpb.Dispatch) {
	d := m.due.Find(c.Due)
	if d == nil || d.Seq != 0 {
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
	m.distributeDue(d.Body, c, &w.waiter)
	m.bodies.Drop(d.Body)
	if len(w.waiter.Pending) == 0 {
		m.settleWill(s, d.Conn)
		return
	}
	m.touch(s)
	s.formerOf(d.Conn).will = w
}

func (m *machine) distributeDue(b *body.Body, c *shoalpb.Dispatch, w *outbox.Waiter) {
	m.distribute(&b, b.Message, c.Targets, c.Picks, w)
	if c.Retain != 0 {
		m.distributeRetained(&b, b.Message, c.Retain, w)
	}
}

// dispatchPick gives a message to a member at the first of c's targets. The message itself may
// were evicted from memory.
func (m *machine) dispatchPick(d *due.Message, c *shoalpb.Dispatch) {
	if len(c.Targets) == 0 {
		m.loseOne("", loss.NoMember)
		return
	}
	b, p := d.Body, d.Pick
	to := c.Targets[0]
	returnable := m.rules.Returnable && (to.Node == "" && to.Group != m.cfg.Group || to.Node != "" && p.Stored)
	if c.Qos != 0 || c.Key != 0 || returnable || p.Stored {
		p = sharemove.Again(p)
		p.Qos, p.Hint, p.Keyed, p.Returnable, p.Waits = c.Qos, c.Key, c.Key != 0, returnable, c.Waits && p.Stored
	}
	message := b.Message
	if c.Message != nil && m.rules.DispatchHasMessage {
		b, message = nil, c.Message
	}
	m.evictable = b
	m.distribute(&b, message, c.Targets[:1], []*shoalpb.TargetPick{{Target: to, Pick: p}}, nil)
	m.evictable = nil
}

// recordStatus records, for a later Announce, that the owner of s has connected or disconnected. It completes change.
func (m *machine) recordStatus(s *session, change *shoalpb.ClientStatus) {
	change.Client, change.Conn, change.Node = s.client, s.conn, s.owner.node
	if m.presence.Add(change); m.rules.StatusDetails {
		m.presence.ThinConnections()
	} else {
		change.Reason = ""
		m.presence.Thin()
	}
	m.file.Changed()
	if m.eff != nil {
		m.eff.StatusChanged = true
	}
}

// applyAnnounce publishes the oldest status changes of clients. It does nothing if another Announce has
// published them already.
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
			if c.Details {
				presence.AddDetails(message, s)
			}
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

// Statuses returns up to most of the oldest status changes that wait for an Announce, and the number of
// the first. They are shared: read only.
func (m *machine) Statuses(most int) (first uint64, list []*shoalpb.ClientStatus) {
	return m.presence.First(), slices.Clone(m.presence.Oldest(most))
}
