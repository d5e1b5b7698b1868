package link

import (
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Publishes outlive their connection. A link has drained when it is closed and all its publishes are
// settled. Only then may the next connection of the session publish.

// Close implements session.Link. The shard learns of it when all publishes of the connection are settled,
// because it accepts a durable session's QoS 2 messages only from the connection that owns the session.
func (l *Link) Close(r session.CloseRequest) {
	if !l.markClosed(r) {
		return
	}
	if l.durable != nil {
		l.durable.releases.clear()
		l.proc.Feed(l.shard()).Detach(l)
	}
	if _, drained := l.countSettled(0, false); drained {
		return
	}
	if l.durable != nil {
		l.durable.receipts.detach()
		l.startPollingReceipts()
	}
	time.AfterFunc(settleTimeout, l.onSettleTimeout)
}

// markClosed reports whether the link was open. Publishes that were submitted before continue.
func (l *Link) markClosed(r session.CloseRequest) (wasOpen bool) {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return false
	}
	l.closed, l.closeRequest = true, &r
	waits := l.blocked && len(l.pub.waiting)+len(l.pub.refused) > 0
	l.mu.Unlock()
	if waits {
		l.proc.resumer.add(l) // fails the publishes that wait for room
	}
	return true
}

// onSettleTimeout sends Close although publishes may be unsettled, and fails those that may wait for very
// long. A shard may stay unavailable, and the session must not count as connected all that time.
func (l *Link) onSettleTimeout() {
	if l.durable != nil {
		l.durable.receipts.close()
	}
	l.failHeld()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closeRequest != nil {
		l.sendClose()
	}
}

// settle ends a publish. It calls done unless the link has closed.
func (l *Link) settle(done func(error), err error) {
	lockorder.NoneHeld("a done function")
	if closed, _ := l.countSettled(1, true); !closed {
		done(err)
	}
}

// Answered implements outbound.Answerer. It is settle for publishes from Pass.
func (l *Link) Answered(tokens []session.Token, err error) {
	if closed, _ := l.countSettled(len(tokens), true); !closed {
		l.publisher.Answered(tokens, err)
	}
}

// countSettled records that so many publishes have ended. It reports whether the link is closed, and whether
// it has drained with this call.
func (l *Link) countSettled(publishes int, areAnswered bool) (closed, drained bool) {
	l.mu.Lock()
	l.unsettled -= int32(publishes)
	if areAnswered {
		l.noteAnswer()
	}
	l.resumeAfterAnswer()
	closed, drained = l.closed, l.drain()
	l.mu.Unlock()
	if drained {
		l.proc.clients.remove(l)
	}
	return closed, drained
}

// drain tells the shard that a closed connection has ended, when all its publishes are
// settled. It returns true once, when it has done that; the caller then removes the link from
// the process. Called with mu held.
func (l *Link) drain() bool {
	if !l.closed || l.unsettled > 0 || l.drained {
		return false
	}
	l.drained = true
	if l.closeRequest != nil {
		l.sendClose()
	} else {
		l.proc.sendDrained(l.client, l.conn)
	}
	return true
}

// sendDrained tells a session's shard that nothing more comes from a connection.
func (p *Process) sendDrained(client string, conn uint64) {
	c := &outbound.Command{Data: outbound.EncodeCommand(&shoalpb.Command{Drained: &shoalpb.Drained{Client: client, Conn: conn}})}
	p.ToSession(outbound.SlotOf(client), c.Paced())
}

// sendClose queues Close behind all answered publishes of the connection. Called with mu held.
func (l *Link) sendClose() {
	r := l.closeRequest
	l.closeRequest = nil
	c := &outbound.Command{Haste: outbound.Lazy, Data: outbound.EncodeCommand(&shoalpb.Command{Close: &shoalpb.Close{
		Client: l.client, Conn: l.conn, Drained: l.drained,
		ExpiryS: r.ExpirySeconds, DiscardWill: r.DiscardWill, SentHi: r.SentHi, Reason: r.Reason,
	}})}
	if !l.lazyClose || r.Reason != "" { // a reason is for the subscribers of statuses
		c.Paced()
	}
	l.proc.ToSession(l.slot, c)
}

// JudgeWill is part of session.Link.
func (l *Link) JudgeWill(denied bool) {
	c := &shoalpb.Command{JudgeWill: &shoalpb.JudgeWill{Client: l.client, Conn: l.conn, Denied: denied}}
	l.proc.ToSession(l.slot, (&outbound.Command{Data: outbound.EncodeCommand(c)}).Paced())
}

// HasDrained reports whether the link is closed and all its publishes are settled.
func (l *Link) HasDrained() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.drained
}

// timedOut ends the connection because a group does not answer one of its publishes. If that publish has a
// number, it may still be applied. So it stays unsettled, and nothing from a later connection of the client
// overtakes it.
func (l *Link) timedOut() {
	if !l.isClosed() {
		l.sink.Lost(session.ErrUnavailable)
	}
}

// supersede ends an open connection because another one owns or wants the session. It does not wait for the
// shard's notice, which may be lost.
func (l *Link) supersede() {
	if !l.isClosed() {
		l.sink.Superseded()
	}
}

// disconnect ends the connection with err: its process has ended, the lease is missing, or an operator wants
// it. A client that still waits for CONNACK gets none.
func (l *Link) disconnect(err error) {
	if o := l.opening.Load(); o != nil && o.supersede() {
		return
	}
	if !l.isClosed() {
		l.sink.Lost(err)
	}
}

// abandonSession gives back the session of a client that has received no CONNACK. c says what the shard has to undo.
func (l *Link) abandonSession(c *shoalpb.Close) {
	l.mu.Lock()
	l.closed, l.drained = true, true
	l.mu.Unlock()
	c.Client, c.Conn, c.Drained = l.client, l.conn, true
	l.proc.Control(l.slot, &shoalpb.Command{Close: c}, false, nil)
	l.proc.clients.remove(l)
}

// Superseded handles the shard's notice that another connection owns the session.
func (l *Link) Superseded() { l.sink.Superseded() }

func (l *Link) isSettled() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.unsettled == 0
}
