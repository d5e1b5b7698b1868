package shard

import (
	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/spool"
	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file takes records out of tails. Each leaves once: through receiveRecord if it was read, and otherwise through
// loseRecords or with its session.

// Refill is a tail whose head needs records of sealed parts. The leader reads them and proposes a shoalpb.Refill.
type Refill struct {
	Client string
	// The records From <= n < To of Spool may be read.
	Spool, From, To uint64
	// Messages and Bytes are the room in the head. A single record may be larger.
	Messages, Bytes int
	// End is the offset that the next new record will get.
	End uint64
}

// Refills visits the tails that want a refill now.
func (m *machine) Refills(yield func(Refill) bool) {
	for _, t := range m.tails.list {
		if !m.wantsRefill(t) {
			continue
		}
		messages, bytes, low := m.headRoom(t)
		if !low {
			messages, bytes = min(m.headLimit(t.session), int(m.refillShare())), m.tails.sizes.headBytes
		}
		if !yield(Refill{t.session.client, t.spool.ID(), t.spool.Cursor(), t.spool.SealedEnd(messages), messages, bytes, t.spool.End()}) {
			return
		}
	}
}

func (m *machine) wantsRefill(t *tail) bool {
	if t.spool.Parts() == 0 || m.tailsAreFrozen() {
		return false
	}
	_, _, low := m.headRoom(t)
	return (low || t.wantsMore) && !m.awaitsDispatch(t.session)
}

// headRoom returns how much the head may get from the tail t. low says that this is at least half of a full refill.
func (m *machine) headRoom(t *tail) (messages, bytes int, low bool) {
	s := t.session
	most, mostBytes := min(m.headLimit(s), int(m.refillShare())), m.tails.sizes.headBytes
	sent, sentBytes := s.queue.Sent()
	messages, bytes = most-(s.queue.Len()-sent), mostBytes-(s.queue.Bytes()-sentBytes)
	if t.cutBefore > 0 || t.overLimit || t.owed > 0 { // entries that stay must not hold up those that have to go
		values, valueBytes := s.queue.UnsentValues()
		messages, bytes = messages+values, bytes+valueBytes
	}
	return messages, bytes, 2*messages >= most && 2*bytes >= mostBytes
}

// applyRefill moves records to a head, whatever the limits say: otherwise a full shard could not drain. Only records at
// the cursor are taken, so a repeated or late Refill does nothing.
func (m *machine) applyRefill(c *shoalpb.Refill) {
	t := m.tails.find(c.Spool)
	if t == nil || m.tailsAreFrozen() || c.From != t.spool.Cursor() {
		return
	}
	t.wantsMore = false
	for data, offset := c.Records, c.From; len(data) > 0 && offset == t.spool.Cursor() && t.spool.Parts() > 0; offset++ {
		r, rest, ok := t.spool.Take(data)
		if !ok {
			break
		}
		m.receiveRecord(t, offset, &r, uint64(len(data)-len(rest)))
		data = rest
	}
	m.trimFront(t)
	m.headRefilled(t.session)
}

// takeOpenRecord moves the oldest record to the head. t must have records, but no sealed part.
func (m *machine) takeOpenRecord(t *tail) {
	offset, before := t.spool.Cursor(), t.spool.Bytes()
	r := t.spool.TakeOpen()
	m.receiveRecord(t, offset, &r, before-t.spool.Bytes())
}

// receiveRecord adds a record that has left the spool to the head, unless it has expired or is cut. length is that of its
// encoding. The caller must call headRefilled after the last one.
func (m *machine) receiveRecord(t *tail, offset uint64, r *spool.Record, length uint64) {
	s, alone := t.session, spool.Part{From: offset, To: offset + 1, Bytes: length}
	m.file.Touch(s)
	if r.At >= t.cutBefore {
		t.cutBefore = 0
	}
	switch {
	case t.cutBefore > 0 && r.Flag&queue.Value == 0:
		m.loseRecords(t, alone, reasonCut)
	case m.recordsExpired(s, r.Until()):
		m.loseRecords(t, alone, reasonExpired)
	default:
		if m.forgetRemoved(t, offset, offset+1) > 0 || m.divertRecord(s, r) {
			t.skipNumbers(offset)
		} else {
			var b *body.Body
			m.pushHead(s, queue.Ref{Body: m.bodies.Use(&b, r.Message, r.At), From: r.From, Flag: r.Flag})
			s.renumberLive(offset, b)
			t.skipNumbers(offset + 1)
		}
		m.tails.debt -= int64(length)
		m.countRecords(t)
	}
}

// recordsExpired is hasExpired for records that last until a time. Set-aside messages do not expire either.
func (m *machine) recordsExpired(s *session, until uint64) bool {
	return until <= m.clock && !mqtt.IsConnector(s.client)
}

// headRefilled must follow when records have left the tail of s.
func (m *machine) headRefilled(s *session) {
	m.file.Touch(s)
	m.followCursor(s)
	if m.advanceWindow(s, 0) {
		m.notifyReady(s)
	}
	m.noteShareBacklog(s, "")
	m.updateReplayReady(s)
}

// loseRecords counts records that have left the spool and will not reach the head. cause is a QueueLimit,
// reasonExpired, reasonCut or reasonMissing.
func (m *machine) loseRecords(t *tail, gone spool.Part, cause string) {
	s, n := t.session, gone.To-gone.From
	m.file.Touch(s)
	n -= uint64(m.forgetRemoved(t, gone.From, gone.To))
	t.skipNumbers(gone.From)
	m.noteRecordsLost(s, gone, cause == reasonExpired)
	m.followCursor(s)
	switch cause {
	case reasonExpired:
		m.counters.Expired += n
	case reasonCut:
		m.counters.Cut += n
	case reasonMissing:
		m.counters.Missing += n
	default:
		m.counters.DroppedOldest += n
		if m.eff != nil && n > 0 {
			m.eff.Lost = append(m.eff.Lost, Lost{Client: s.client, Why: lostOldest, Limit: QueueLimit(cause), More: int(n - 1)})
		}
	}
	if cause != reasonExpired {
		s.extra.dropped += n
	}
	m.noteRecentLoss(s.client, cause, int(n))
	m.tails.debt -= int64(gone.Bytes)
	t.owed = max(t.owed-int(n), 0)
	m.countRecords(t)
	m.updateReplayReady(s)
}

// trimFront removes the oldest messages that have to go, as far as it can without reading a record.
func (m *machine) trimFront(t *tail) {
	for {
		for t.len() > 0 {
			if front := t.spool.Front(); front.MaxAt < t.cutBefore {
				m.loseRecords(t, t.spool.RemoveFront(), reasonCut)
			} else if m.recordsExpired(t.session, front.Until) {
				m.loseRecords(t, t.spool.RemoveFront(), reasonExpired)
			} else {
				break
			}
		}
		if !m.dropExcess(t) {
			break
		}
	}
	if t.cutBefore > 0 && (t.len() == 0 || t.spool.Front().MinAt >= t.cutBefore) {
		m.file.Touch(t.session)
		t.cutBefore = 0
	}
}
