package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/due"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Other members may get all that a member of a Shared Subscription was not sent. SentHi runs ahead of the client, so
// only the connection knows what that is. It says so in its Close.

// recede records that the owner of s, whose connection ends, has sent nothing above sentHi.
func (m *machine) recede(s *session, sentHi uint64) {
	if b := s.pendingBid(); b != nil && (b.present || !m.rules.RecedesUnderBid) { // the bidder was told SentHi
		return
	}
	was := s.queue.SentHi()
	if m.queues.Recede(m.handle(s), sentHi); !m.rules.PassesOnAtClose || m.rules.SafeMoves {
		return
	}
	for seq, r := s.queue.Next(s.queue.SentHi()+1, false); r != nil && seq <= was; seq, r = s.queue.Next(seq+1, false) {
		if m.handle(s).HasLeft(r.From) {
			m.redispatchEntry(s, seq, r)
		}
	}
}

// keepInDoubt must be called if s ends while it is connected. The shared QoS 2 messages that only this connection may
// have sent wait for its Close.
func (m *machine) keepInDoubt(s *session) {
	if !m.rules.KeepsInDoubt || !s.attached() {
		return
	}
	for seq, r := s.queue.Next(s.queue.OpenSentHi()+1, true); r != nil && seq <= s.queue.SentHi(); seq, r = s.queue.Next(seq+1, true) {
		if r.Flag.QoS() == 2 && r.Flag&queue.Released == 0 {
			b := r.Body
			m.due.Add(&due.Message{Body: m.useBody(&b, nil), Pick: m.pickOfEntry(s, r), Client: s.client, Conn: s.conn, Seq: seq})
			m.queues.Finish(m.handle(s), seq, backlog.PassedOn)
		}
	}
}

// resolveDoubt gives other members the messages of keepInDoubt that a connection has not sent. Without c.SentHi
// nobody gets them ([MQTT-4.8.2-5]).
func (m *machine) resolveDoubt(c *shoalpb.Close) {
	for _, d := range m.due.TakeInDoubt(c.Client, c.Conn) {
		if c.SentHi != nil && d.Seq > *c.SentHi {
			m.addDue(&due.Message{Body: d.Body, Pick: d.Pick})
			continue
		}
		m.bodies.Drop(d.Body)
		if c.SentHi == nil || m.rules.CountsSentInDoubt {
			m.loseOne(c.Client, loss.NoMember)
		}
	}
}
