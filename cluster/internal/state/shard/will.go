package shard

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/due"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The Will of a session belongs to the connection that brought it. Nothing happens while
// that connection owns the session. When the connection ends without discarding the Will,
// the Will waits with the detached session. It becomes due after min(Will Delay Interval,
// Session Expiry Interval), or when the session ends.

// setWill replaces the Will by the new owner's; w may be nil.
func (m *machine) setWill(s *session, w *shoalpb.Will) {
	m.quotas.Hold(m.payerOf(s), willBytes(w)-willBytes(s.will()))
	if s.hasWill() {
		m.storedWillBytes -= body.ContentBytes(s.extra.will.Message) + body.Overhead
	}
	if w != nil {
		m.storedWillBytes += body.ContentBytes(w.Message) + body.Overhead
		x := s.ensureExtra()
		x.will, x.willConn = w, 0
	} else if s.extra != nil {
		s.extra.will, s.extra.willConn = nil, 0
	}
}

// applyJudgeWill records the answer of the owner's login service. The leader acts on it when the Will is due.
func (m *machine) applyJudgeWill(c *shoalpb.JudgeWill) *shoalpb.Answer {
	s := m.sessions.owned(c.Client, c.Conn)
	if s == nil {
		return notOwner()
	}
	if s.hasWill() {
		m.touch(s)
		w := proto.CloneOf(s.will()) // a checkpoint may be reading it
		w.Login = cmp.Or(w.Login, &shoalpb.Login{})
		w.Login.Denied = c.Denied
		m.setWill(s, w)
	}
	return nil
}

// publishUndelayedWill publishes the Will of a session whose connection has ended, unless it has a
// delay.
func (m *machine) publishUndelayedWill(s *session) {
	if s.hasWill() && s.willDelay() == 0 {
		m.publishWill(s)
	}
}

// resolveWillOnOpen decides about the Will of the former connection when a new connection
// opens the session. If the session is resumed within the Will Delay Interval, the Will
// is discarded ([MQTT-3.1.3-9]). Otherwise it is published.
func (m *machine) resolveWillOnOpen(s *session, resumed bool) {
	switch {
	case !s.hasWill():
	case resumed && s.willDelay() > 0:
		m.setWill(s, nil)
	default:
		m.publishWill(s)
	}
}

// publishWill makes the Will of a detached session due. The Will counts as sent by its
// connection, so the connection is on the list of former owners until the Will is settled.
// The caller has touched s.
func (m *machine) publishWill(s *session) {
	var b *body.Body
	w, conn := s.extra.will, s.extra.willConn
	m.counters.Wills++
	if m.rules.WillsHoldFormerOwners && conn != 0 && s.formerOf(conn) == nil {
		m.addFormer(s, former{conn: conn})
	}
	m.addDue(&due.Message{Body: m.useBody(&b, w.Message), Client: s.client, Conn: conn, Login: w.Login})
	m.setWill(s, nil)
}

func newPendingWill(s *session, conn uint64) *pendingWill {
	w := &pendingWill{session: s, conn: conn}
	w.waiter.Of = w
	return w
}

// willAnswered handles the answer to an outbox entry that a Will waited for.
func (m *machine) willAnswered(w *pendingWill, p outbox.Pending) {
	m.touch(w.session)
	w.waiter.Left(p)
	if len(w.waiter.Pending) == 0 {
		m.settleWill(w.session, w.conn)
	}
}

// settleWill must be called when all targets have answered the Will of a connection, or the
// connection has discarded it. It removes the connection from the former owners, unless it
// has not drained yet.
func (m *machine) settleWill(s *session, conn uint64) {
	f := s.formerOf(conn)
	if f == nil {
		return
	}
	m.touch(s)
	f.will = nil
	if f.process != nil {
		return
	}
	s.extra.former = slices.DeleteFunc(s.extra.former, func(f former) bool { return f.conn == conn })
	m.afterFormerRemoved(s)
}

// discardWill removes the due Will of a connection that lost its session before its
// DISCONNECT came here.
func (m *machine) discardWill(c *shoalpb.Close) {
	if d := m.due.Will(c.Client, c.Conn); d != nil {
		m.due.Remove(d)
		m.bodies.Drop(d.Body)
		m.settleWill(m.sessions.byClient[d.Client], d.Conn)
	}
}

// willAwaitsDrain reports whether d is the Will of a connection that may still discard it.
func (m *machine) willAwaitsDrain(d *due.Message) bool {
	if d.Conn == 0 {
		return false
	}
	f := m.sessions.byClient[d.Client].formerOf(d.Conn)
	return f != nil && f.process != nil
}
