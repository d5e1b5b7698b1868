package delivery

import (
	"math"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides when QoS 0 gives way to a queue with a limit of its own. Both share the client's socket, and what is in
// the socket cannot be taken back. So the decision has to look ahead.

// pressure follows the last two rounds of the window. The socket may still have what was sent in them.
type pressure struct {
	// end is the Seq of the newest message of the queue.
	end uint64
	// The first of each pair is of the present round. endBefore is end when the round began, and waitedBefore the length of
	// the queue. qos0 weighs the messages of QoS 0 that were sent in it.
	endBefore    [2]uint64
	waitedBefore [2]uint32
	qos0         [2]uint32
	// raised is the limit that an operator has given the queue, 0 for none.
	raised uint32
	round  uint8
}

// ownLimits returns the limits at which the queue loses messages. Each is 0 for none.
func (t *Turn) ownLimits() (messages, bytes uint64) {
	c := &t.env.Client
	if c.Durable {
		return c.ShardQueue.GetMessages(), c.ShardQueue.GetBytes()
	}
	dropMessages, dropBytes := c.dropLimits()
	if t.isOversized() { // it loses them all when its memory is full
		dropMessages = min(dropMessages, max(t.env.Burst.Bytes/(t.s.queue.averageBytes()+messageOverheadBytes), 1))
	} else if c.queueGrows() {
		return 0, 0
	}
	if dropMessages < math.MaxInt {
		messages = uint64(dropMessages)
	}
	if dropBytes < math.MaxInt {
		bytes = uint64(dropBytes)
	}
	return messages, bytes
}

// pressure returns nil if no message is unfinished, or their number has no limit.
func (t *Turn) pressure() *pressure {
	if messages, bytes := t.ownLimits(); messages == 0 && bytes == 0 || !t.s.HasUnfinished() {
		return nil
	}
	q := t.s.queue
	p := &q.ensureDelayed().pressure
	for range min(q.window.Round()-p.round, 2) {
		p.endBefore, p.qos0 = [2]uint64{p.end, p.endBefore[0]}, [2]uint32{0, p.qos0[0]}
		p.waitedBefore = [2]uint32{uint32(min(q.waiting(p.end), math.MaxUint32)), p.waitedBefore[0]}
	}
	p.round = q.window.Round()
	return p
}

// noteQueueEnd takes the After of a new message of QoS 0, which is 0 behind a very long queue.
func (t *Turn) noteQueueEnd(after uint64) {
	p, q := t.pressure(), t.s.queue
	if p == nil {
		return
	}
	end := q.session.LastSeq()
	if b := q.shardBacklog; b != nil && b.report != nil && after == 0 {
		end += b.report.Waiting
	}
	if end = max(end, after); p.end == 0 {
		waiting := uint32(min(q.waiting(end), math.MaxUint32))
		p.endBefore, p.waitedBefore = [2]uint64{end, end}, [2]uint32{waiting, waiting}
	}
	p.end = end
}

// noteSentQoS0 counts a message for as many queued ones as the client could have read in its place.
func (t *Turn) noteSentQoS0(m *shoalpb.Message) {
	if p := t.pressure(); p != nil {
		weight := 1 + len(m.Payload)/(t.s.queue.averageBytes()+messageOverheadBytes)
		p.qos0[0] = uint32(min(uint64(p.qos0[0])+uint64(weight), math.MaxInt32))
	}
}

// waiting returns how many messages up to the Seq end count for the limits of the queue.
func (q *queue) waiting(end uint64) uint64 {
	waiting := end - min(end, q.session.SentHi())
	if q.isDurable {
		waiting += uint64(q.session.InFlight())
	}
	return waiting
}

func (q *queue) averageBytes() int { return q.session.QueuedBytes() / max(q.session.Queued(), 1) }

// mustGiveWay reports whether the client reads more slowly than it is sent messages, and its queue is full or would be before
// it has read them. Until then the queue grows by no more than arrives, and no more than QoS 0 displaces beyond
// what the client has to spare.
func (t *Turn) mustGiveWay() bool {
	q, p := t.s.queue, t.pressure()
	if p == nil || !q.window.IsSlow() && t.env.Burst.Stuck <= maxHealthyWriteTime {
		return false
	}
	waiting, before := q.waiting(p.end), uint64(p.waitedBefore[1])
	messages, bytes := t.ownLimits()
	if b := q.shardBacklog; b != nil && b.report != nil {
		p.raised = uint32(min(b.report.Waiting+b.report.Room, math.MaxUint32))
	}
	if messages > 0 { // the shard takes it back once the queue is shorter, and the node learns of that late
		if waiting < messages {
			p.raised = 0
		}
		messages = max(messages, uint64(p.raised))
	}
	arrived, shrunk := p.end-min(p.end, p.endBefore[1]), before-min(before, waiting)
	displaced := uint64(p.qos0[0]) + uint64(p.qos0[1])
	waiting += forecastFactor * min(arrived, displaced-min(displaced, shrunk))
	return messages > 0 && waiting >= messages || bytes > 0 && waiting*uint64(q.averageBytes()) >= bytes
}
