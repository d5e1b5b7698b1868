package broker

import (
	"errors"
	"hash/maphash"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
)

// This file looks after a client whose messages wait in the Link for room. The node goes on reading from it, because its PINGREQs
// and its acknowledgements are behind these messages, as far as waitingBudget allows.

const (
	// heldDelay is for how long a client counts as held back after the Link has last said so.
	heldDelay = 3 * time.Second
	// maxUnaskedPingInterval is below the 10 s that some libraries wait for PINGRESP.
	maxUnaskedPingInterval = 5 * time.Second
)

// waitingState is that of a connection with awaitsRoom. Its lock guards it.
type waitingState struct {
	// bytes is what the waitingBudget has of it.
	bytes int
	// sums has pendingAck.sum of the unanswered messages of QoS 1, by Packet Identifier.
	sums map[uint16]uint64
}

var messageSeed = maphash.MakeSeed()

// messageSum tells a repeat from another message with the same Packet Identifier.
func messageSum(name string, payload []byte) uint64 {
	return 3*maphash.String(messageSeed, name) + maphash.Bytes(messageSeed, payload)
}

// isRepeat reports whether a PUBLISH of QoS 1 is one that waits already, and otherwise notes it. Some libraries repeat an
// unacknowledged message each second. w may be nil.
func (w *waitingState) isRepeat(id uint16, sum uint64) bool {
	if w == nil {
		return false
	}
	before, has := w.sums[id]
	w.sums[id] = sum
	return has && before == sum
}

// heldConn is a connection as a session.Holder.
type heldConn conn

// Waits implements session.Holder. MQTT 3 has no refusal, and common libraries for MQTT 5 take one for success. The limit for
// retained messages does not free itself, so there a client that can be told is refused.
func (h *heldConn) Waits(shortage error) bool {
	queue, _ := errors.AsType[session.FullQueue](shortage)
	refuses := queue.Rejects || shortage == session.ErrRetainFull || h.accepted.bounds.Load().WhenStopped == admission.RefuseWhenStopped
	return !refuses || !h.accepted.mayBeRefused
}

// Held implements session.Holder.
func (h *heldConn) Held(shortage error) {
	c := (*conn)(h)
	c.io.Lock()
	defer c.unlock()
	if c.io.Freed() {
		return
	}
	c.setAwaitsRoom(shortage != nil)
	c.awaitsDisk = shortage == session.ErrNoSpace
	needsOperator := !isTenantLimit(c.accepted.namespace, shortage)
	switch queue, isQueue := errors.AsType[session.FullQueue](shortage); {
	case isQueue:
		if needsOperator {
			c.broker.slowdowns.recordStop(c, queue)
		}
		c.beginDelay(Delay{Cause: DelayBlocked, Detail: queue.Client}, heldDelay)
	case shortage == session.ErrRetainFull:
		if needsOperator {
			c.warnOfRetainedLimit("a retained message waits: the limit for retained messages is reached")
		}
		c.beginDelay(Delay{Cause: DelayRetained}, heldDelay)
	case shortage == nil:
		c.endDelay(DelayBlocked)
		c.endDelay(DelayRetained)
	}
	if c.resumePending(); c.pending != nil && len(c.pending.packets) > 0 {
		c.limitPending()
	}
	c.resumePublisher()
}

// UnreadAcks implements session.Holder.
func (h *heldConn) UnreadAcks() int {
	c := (*conn)(h)
	c.io.Lock()
	defer c.unlock()
	if c.io.Freed() || c.io.Paused()&(pausePublish|pausePending) == 0 {
		return 0
	}
	return c.turn().MemberLoad().Unfinished
}

// setAwaitsRoom begins or ends the wait. Locked.
func (c *conn) setAwaitsRoom(awaits bool) {
	if awaits == c.awaitsRoom {
		return
	}
	in := c.ensureIncoming()
	if c.awaitsRoom = awaits; !awaits {
		c.broker.waiting.add(c.accepted.payer, -1, -in.waiting.bytes)
		in.waiting = nil
		return
	}
	in.waiting = &waitingState{sums: map[uint16]uint64{}}
	for a := range in.pubacks.All {
		in.waiting.sums[a.id] = a.sum
	}
	c.broker.waiting.add(c.accepted.payer, 1, 0)
	c.broker.metrics.slowed.Add(1)
	c.expectLongWait()
}

// hasTooMuchWaiting reports whether a client with awaitsRoom must not be read. Locked.
func (c *conn) hasTooMuchWaiting() bool {
	w, bytes := c.incoming.waiting, c.unansweredBytes()
	most := c.broker.waiting.add(c.accepted.payer, 0, bytes-w.bytes)
	w.bytes = bytes
	return bytes > most
}

// waitingBudget bounds the memory of all messages that wait for room on a node. Safe for concurrent use.
type waitingBudget struct {
	// size is immutable.
	size func() int

	mu    sync.Mutex // no other lock is taken while it is held
	bytes int
	// conns counts the waiting connections by payer.
	conns map[uint64]int
}

// add counts more connections and bytes of a payer, and returns how much each of its connections may have.
//
// While the budget lasts, that is no limit. Half as much again is in reserve for those that have little waiting. What is left
// of it is divided among the payers, and each part among the payer's connections.
func (w *waitingBudget) add(payer uint64, conns, bytes int) (most int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.bytes += bytes
	if w.conns[payer] += conns; w.conns[payer] == 0 {
		delete(w.conns, payer)
		return 0
	}
	size := w.size()
	if w.bytes < size {
		return size
	}
	return (size + size/2 - w.bytes) / len(w.conns) / w.conns[payer]
}

// count returns how many connections wait.
func (w *waitingBudget) count() (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, conns := range w.conns {
		n += conns
	}
	return n
}

// answerUnreadPing sends PINGRESP to a client that is not read until a queue or the disk has room, or a service answers. Its PINGREQ cannot
// arrive, and without an answer it would give up the connection. It returns when to call it again. Locked.
func (c *conn) answerUnreadPing(now time.Time) (again time.Time) {
	awaitsService := c.service != nil && c.io.Paused()&pausePending != 0
	if c.accepted.keepAliveMs == 0 || !c.awaitsRoom && !awaitsService || c.phase.Load() != phaseServing {
		return time.Time{}
	}
	interval := min(time.Duration(c.accepted.keepAliveMs)*time.Millisecond/4, maxUnaskedPingInterval)
	if c.io.Paused()&(pausePending|pausePublish) != 0 && now.Sub(transport.At(c.io.Heard.Load())) >= interval {
		c.appendPacket(packet.TypePingresp, func(dst []byte) []byte { return (&packet.Pingresp{}).Append(dst, c.format.version) })
	}
	return now.Add(interval)
}

// expectLongWait makes the sweeper call answerUnreadPing soon. Locked.
func (c *conn) expectLongWait() {
	if c.phase.Load() == phaseServing {
		c.broker.wheel.Schedule(c, time.Now())
	}
}
