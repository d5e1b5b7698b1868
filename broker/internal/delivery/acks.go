package delivery

import (
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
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
		var m *shoalpb.Message
		if t.env.Watched || p.Code.Failed() {
			m = q.session.Unacknowledged(p.PacketID)
			t.note(Note{Kind: NoteAck, Ack: p.Type, ID: p.PacketID, Code: p.Code, Message: m})
		}
		switch p.Type {
		case packet.TypePuback:
			if seq, ok := q.session.Puback(p.PacketID); ok {
				t.finishAnswered(seq, p.Code.Failed(), m)
				q.hasFinished = true
			}
		case packet.TypePubcomp:
			if seq, ok := q.session.Pubcomp(p.PacketID); ok {
				t.finishAnswered(seq, false, m)                            // with PUBREC the client has taken the message
				q.hasFinished = q.hasFinished || seq > t.env.Client.SentHi // it may have finished this one before
			}
		case packet.TypePubrec:
			t.handlePubrec(p, m)
		}
	}
	if q.session.InFlight() < inFlight {
		t.adaptWindow(inFlight)
		t.noteOldest()
	}
	t.applyWindow()
	t.Resume()
	t.restartIdleWindow()
}

// handlePubrec handles PUBREC. For a durable session PUBREL may be sent only after the shard has recorded it.
func (t *Turn) handlePubrec(p *packet.Ack, m *shoalpb.Message) {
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
		t.finishAnswered(seq, true, m)
	case session.PubrecRelease:
		if t.s.queue.window.Received(t.env.Now); t.env.Client.Durable {
			t.ready.Release = append(t.ready.Release, seq)
		} else {
			out.Released(seq)
		}
	}
}

// Released says that the shard has recorded an entry of Ready.Release.
func (t *Turn) Released(seq uint64) {
	if !t.env.Serving {
		return
	}
	q := t.s.queue
	if q.session.Owed() == 0 {
		q.window.WaitedForPubrel(t.env.Now)
	}
	q.session.Released(seq)
	t.Resume()
}

// finishAnswered is finish after the client's answer. m is nil if the message is not known any more.
func (t *Turn) finishAnswered(seq uint64, isRefused bool, m *shoalpb.Message) {
	if p := &t.s.queue.progress; isAfter(uint32(seq), p.answered) {
		p.answered = uint32(seq)
	}
	if !isRefused {
		t.finish(seq)
		return
	}
	t.ready.Counts.Matched++ // it counts as delivered, too
	if m == nil {
		m = &shoalpb.Message{}
	}
	if !t.env.Client.Durable {
		t.lose(m, Refused)
		t.finish(seq)
		return
	}
	t.ready.Counts.DroppedInShard[Refused]++
	t.ready.Counts.HasDrops = true
	t.note(Note{Kind: NoteLost, Reason: Refused, Message: m})
	t.ready.Finished = append(t.ready.Finished, Finished{Seq: seq, Lost: Refused})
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
