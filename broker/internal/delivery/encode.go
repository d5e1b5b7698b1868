package delivery

import (
	"github.com/shoalmq/shoal/broker/internal/payloads"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file puts packets into the output.

// fill puts a message into a PUBLISH, with the names that the client knows.
func (w *Wire) fill(p *packet.Publish, m *shoalpb.Message) { message.FillOwnPublish(p, m, w.Namespace) }

// appendPublish puts a PUBLISH into the output, unless it is too large for the client ([MQTT-3.1.2-24]).
func (s *Sender) appendPublish(w *Wire, p *packet.Publish) bool {
	fresh := s.aliases != nil && s.aliases.Apply(p)
	size := p.Size(w.Version)
	if fresh && w.isTooLarge(size) {
		fresh, p.HasAlias = false, false
		size = p.Size(w.Version)
	}
	if w.isTooLarge(size) {
		return false
	}
	if fresh {
		s.ensureTurn().ready.Counts.AliasBytes += s.aliases.Keep(p)
	}
	if payloads.IsLarge(p.Payload) {
		w.Out.SetOutput(p.AppendHeaders(w.Out.Output(), w.Version))
		w.Out.AppendPayload(w.Payloads, p.Payload)
		return true
	}
	w.Out.SetOutput(p.Append(w.Out.Output(), w.Version))
	return true
}

// fits reports whether d fits into the client's Maximum Packet Size. A packet may fit only because a Topic Alias
// replaces its topic, and the alias may be gone when the packet is sent.
func (s *Sender) fits(w *Wire, d *session.Delivery) bool {
	if w.MaxPacketBytes == 0 {
		return true
	}
	p := packet.Publish{QoS: packet.QoS(d.QoS), SubscriptionIDs: d.Identifiers}
	w.fill(&p, d.Message)
	if !w.isTooLarge(p.Size(w.Version)) {
		return true
	}
	return s.aliases != nil && !s.aliases.Apply(&p) && !w.isTooLarge(p.Size(w.Version))
}

// appendQoS0 puts a PUBLISH of QoS 0 into the output, or returns why it did not.
func (s *Sender) appendQoS0(w *Wire, f *message.Fanout, retain bool, ids []uint32) Reason {
	switch m := f.Message; {
	case !w.Serving:
		return Closed
	case w.Gated:
		return Unconfirmed
	case w.Permissions != nil && !w.mayReceive(m):
		return NotAuthorized
	case m.ExpiryMs != nil && *m.ExpiryMs == 0: // [MQTT-3.3.2-5]
		return Expired
	case s.aliases != nil || payloads.IsLarge(m.Payload): // aliases differ, and an encoded packet would be copied
		p := packet.Publish{Retain: retain, SubscriptionIDs: ids}
		w.fill(&p, m)
		size := p.Size(w.Version)
		if s.aliases == nil && w.isTooLarge(size) {
			return TooLarge
		}
		reason := w.checkRoom(size)
		if reason == NotDropped && !s.appendPublish(w, &p) {
			return TooLarge
		}
		return reason
	}
	encoded := f.Encode(w.Version, retain, ids, w.Namespace)
	if w.isTooLarge(len(encoded)) {
		return TooLarge
	}
	reason := w.checkRoom(len(encoded))
	if reason == NotDropped {
		w.Out.SetOutput(append(w.Out.Output(), encoded...))
	}
	return reason
}

// writeQoS0 is appendQoS0, and reports the message if it was sent.
func (t *Turn) writeQoS0(f *message.Fanout, retain bool, ids []uint32) Reason {
	hasBacklog := t.env.isFull() && t.hasUntrackedBacklog()
	reason := t.s.appendQoS0(&t.env.Wire, f, retain, ids)
	switch reason {
	case Unconfirmed:
		t.ready.Gated = true
	case NotDropped:
		t.ready.Counts.Delivered[0]++
		t.ready.Counts.PayloadBytes += len(f.Message.Payload)
		t.noteSentQoS0(f.Message)
		if t.env.Traced || t.env.Watched {
			t.note(Note{Kind: NoteSent, Message: f.Message})
		}
		if hasBacklog {
			t.ready.Backlog = true
		}
	}
	return reason
}

// writePublish is appendPublish, and counts the packet.
func (t *Turn) writePublish(p *packet.Publish) bool {
	sent := t.s.appendPublish(&t.env.Wire, p)
	if sent {
		t.ready.Counts.Delivered[p.QoS]++
		t.ready.Counts.PayloadBytes += len(p.Payload)
	}
	return sent
}

// writeRequestedQoS0 puts a retained message or one of a history into the output with QoS 0, or drops and counts it. The
// caller has checked the permissions and the room.
func (t *Turn) writeRequestedQoS0(d *session.Delivery) {
	p := packet.Publish{Retain: d.Retain, SubscriptionIDs: d.Identifiers}
	t.env.fill(&p, d.Message)
	if p.HasExpiry {
		left := remainingExpiry(d)
		if left <= 0 { // [MQTT-3.3.2-5]
			t.count(Expired)
			return
		}
		p.MessageExpiry = message.ExpirySeconds(left)
	}
	if !t.writePublish(&p) {
		t.count(TooLarge)
	}
}

func (t *Turn) writePubrel(id uint16, code packet.Code) {
	p := packet.Ack{Type: packet.TypePubrel, PacketID: id, Code: code}
	t.env.Out.SetOutput(p.Append(t.env.Out.Output(), t.env.Version))
	t.ready.Counts.Pubrels++
}
