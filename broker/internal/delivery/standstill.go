package delivery

import (
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// maxUnaskedBatch is the largest batch for which a client without a Receive Maximum is believed to wait for minutes.
const maxUnaskedBatch = 1000

// progress follows the oldest unfinished message of a transient session. For a durable one its shard does that.
type progress struct {
	// oldest has been the first since then. answered is the highest that the client has finished. Both are the low
	// bits of a Seq.
	oldest, answered uint32
	since            time.Duration
}

func isAfter(a, b uint32) bool { return int32(a-b) > 0 }

// noteOldest updates the progress, and returns the oldest message. That is nil if it has never waited here.
func (t *Turn) noteOldest() (m *shoalpb.Message, exists bool) {
	q := t.s.queue
	if q == nil || q.isDurable {
		return nil, false
	}
	for d := range q.session.Unfinished {
		if uint32(d.Seq) != q.progress.oldest {
			q.progress.oldest, q.progress.since = uint32(d.Seq), t.env.Now
		}
		return d.Message, true
	}
	return nil, false
}

// Standstill describes the oldest unfinished message of a transient session.
type Standstill struct {
	// For is how long it has been the oldest. Skips: the client has finished a later one.
	For   time.Duration
	Skips bool
	// Topic is empty if it is not known.
	Topic string
	// Unsent are those of Messages that cannot be part of a batch for which the client waits.
	Messages, Unsent int
}

// Standstill returns false if nothing is unfinished. TrySend reads no clock, so the time of a message that it has sent may
// count only from the first call.
func (t *Turn) Standstill() (Standstill, bool) {
	m, exists := t.noteOldest()
	if !exists {
		return Standstill{}, false
	}
	p, s := &t.s.queue.progress, t.s.queue.session
	all, batch := s.InFlight()+s.Queued(), s.InFlight()
	if !t.env.Client.WindowRequested { // the window grows for any client that is silent
		batch = min(batch, maxUnaskedBatch)
	}
	return Standstill{For: t.env.Now - p.since, Skips: isAfter(p.answered, p.oldest), Topic: m.GetTopic(), Messages: all, Unsent: all - batch}, true
}

// HasUnfinished reports whether a message of QoS 1 or 2 is queued or in flight.
func (s *Sender) HasUnfinished() bool {
	return s.queue != nil && s.queue.session.InFlight()+s.queue.session.Queued() > 0
}
