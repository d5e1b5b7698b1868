package servertest

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// session is a client's Session State (MQTT 5 §4.1): the exchanges that are not over. It reports each packet
// that does not fit them.
type session struct {
	ledger   *Ledger
	unacked  []*flight // in the order of sending
	released []*flight // in the order of PUBREC
	taken    map[uint16]bool
	lastID   uint16
	received map[uint16]string // the payloads of QoS 2 messages before their PUBREL
}

// flight is a message of the client whose exchange is not over.
type flight struct {
	*Message
	id       uint16
	sent     time.Time // its last packet
	isResent bool      // that packet
}

func newSession(l *Ledger) *session {
	return &session{ledger: l, taken: map[uint16]bool{}, received: map[uint16]string{}}
}

// publish sends a message with the next free Packet Identifier up to highestID.
func (s *session) publish(c *Conn, m *Message, highestID uint16) {
	p := m.Packet()
	if m.QoS != packet.QoS0 {
		for p.PacketID == 0 || s.taken[p.PacketID] {
			s.lastID = s.lastID%highestID + 1
			p.PacketID = s.lastID
		}
		s.taken[p.PacketID] = true
		s.unacked = append(s.unacked, &flight{Message: m, id: p.PacketID, sent: time.Now()})
	}
	c.queue(p)
}

// resume repeats what was not answered on the last connection ([MQTT-4.4.0-1], [MQTT-4.6.0-4]).
func (s *session) resume(c *Conn) {
	for _, f := range s.released {
		f.sent, f.isResent = time.Now(), true
		c.queue(&packet.Ack{Type: packet.TypePubrel, PacketID: f.id})
	}
	for _, f := range s.unacked {
		s.ledger.Repeat(f.Message, c.version == packet.V5 && c.judge.MayLackSpace(f.sent)) // MQTT 3 cannot refuse
		p := f.Packet()
		f.sent, p.PacketID, p.Dup = time.Now(), f.id, true
		c.queue(p)
	}
}

// isNew reports whether a message is for the application, and not the repeat of an open QoS 2 exchange.
func (s *session) isNew(c *Conn, p *packet.Publish) bool {
	before, isOpen := s.received[p.PacketID]
	switch {
	case !isOpen && p.QoS == packet.QoS2:
		s.received[p.PacketID] = string(p.Payload)
	case !isOpen:
	case before != string(p.Payload):
		c.violate("gets %s, but that identifier is not released", Show(p))
	case !p.Dup:
		c.violate("gets %s again without DUP", Show(p)) // [MQTT-3.3.1-1]
	}
	return !isOpen
}

func (s *session) handleAck(c *Conn, a *packet.Ack) {
	list := &s.unacked
	switch a.Type {
	case packet.TypePubrel:
		delete(s.received, a.PacketID)
		return
	case packet.TypePubcomp:
		list = &s.released
	}
	i := slices.IndexFunc(*list, func(f *flight) bool { return f.id == a.PacketID })
	if i < 0 || ((*list)[i].QoS == packet.QoS1) != (a.Type == packet.TypePuback) {
		c.violate("gets %s, which it does not wait for", Show(a))
		return
	}
	f := (*list)[i]
	*list = slices.Delete(*list, i, i+1)
	switch {
	case a.Type == packet.TypePubcomp:
		if a.Code.Failed() && !f.isResent {
			c.violate("gets %s for its first PUBREL", Show(a))
		}
		s.ledger.complete(f.Message)
	case !c.Succeeded(f.sent, f.Message, a.Code):
		if !c.lacksSpace(f.sent, a.Code) {
			c.violate("gets %s for %s", Show(a), f.Message)
		}
	default:
		if s.ledger.Owe(f.Message); a.Type == packet.TypePubrec {
			f.sent, s.released = time.Now(), append(s.released, f)
			c.queue(&packet.Ack{Type: packet.TypePubrel, PacketID: f.id})
			return
		}
		s.ledger.complete(f.Message)
	}
	delete(s.taken, f.id)
}

// isOverdue reports whether the node should have answered a packet by now.
func (s *session) isOverdue(c *Conn) bool {
	return len(s.unacked) > 0 && c.isOverdue(ReadyIsAble, s.unacked[0].sent, "the acknowledgement of "+s.unacked[0].String()) ||
		len(s.released) > 0 && c.isOverdue(ReadyIsAble, s.released[0].sent, "the PUBCOMP of "+s.released[0].String())
}
