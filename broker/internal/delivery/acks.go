package delivery

import (
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
)

// Acknowledge takes the client's PUBACK, PUBREC and PUBCOMP packets, and sends what they make room for.
func (t *Turn) Acknowledge(acks []packet.Ack) {
	if !t.env.Serving {
		return
	}
	q := t.ensureQueue()
	q.lastAck, q.hasAcked = t.env.Now, true
	if t.env.Client.Durable {
		q.lastProgress = t.env.Now
	}
	inFlight := q.session.InFlight()
	for i := range acks {
		p := &acks[i]
		if t.env.Watched || p.Code.Failed() {
			t.note(Note{Kind: NoteAck, Ack: p.Type, ID: p.PacketID, Code: p.Code, Message: q.session.Unacknowledged(p.PacketID)})
		}
		switch p.Type {
		case packet.TypePuback:
			if seq, ok := q.session.Puback(p.PacketID); ok {
				t.finish(seq)
			}
		case packet.TypePubcomp:
			if seq, ok := q.session.Pubcomp(p.PacketID); ok {
				t.finish(seq)
			}
		case packet.TypePubrec:
			t.handlePubrec(p)
		}
	}
	if q.session.InFlight() < inFlight {
		t.adaptWindow(inFlight)
	}
	t.Resume()
}

// handlePubrec handles PUBREC. For a durable session PUBREL may be sent only after the shard has recorded it.
func (t *Turn) handlePubrec(p *packet.Ack) {
	out := t.s.queue.session
	seq, result := out.Pubrec(p.PacketID, p.Code.Failed())
	switch result {
	case session.PubrecUnknown:
		if !p.Code.Failed() {
			t.writePubrel(p.PacketID, packet.CodePacketIdentifierNotFound)
		}
	case session.PubrecAgain:
		t.writePubrel(p.PacketID, packet.CodeSuccess)
	case session.PubrecFinished:
		t.finish(seq)
	case session.PubrecRelease:
		if t.env.Client.Durable {
			t.ready.Release = append(t.ready.Release, seq)
		} else {
			out.Released(seq)
		}
	}
}

// Released says that the shard has recorded an entry of Ready.Release.
func (t *Turn) Released(seq uint64) {
	if t.env.Serving {
		t.s.queue.session.Released(seq)
		t.Resume()
	}
}

// finish ends a delivery whose exchange is complete.
func (t *Turn) finish(seq uint64) {
	q := t.s.queue
	if !t.env.Client.Durable {
		delete(q.deadlines, seq)
		return
	}
	f := Finished{Seq: seq, Lost: NotDropped}
	if reason, ok := q.refused[seq]; ok {
		f.Lost = reason
		delete(q.refused, seq)
	}
	t.ready.Finished = append(t.ready.Finished, f)
}
