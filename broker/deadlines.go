package broker

import (
	"cmp"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/transport"
)

// checkDeadlines is called by the sweeper. It ends the connection if a deadline has passed, and
// returns when to check again, zero for never.
func (c *conn) checkDeadlines(now time.Time) (again time.Time) {
	c.io.Lock()
	defer c.unlock()
	switch c.phase.Load() {
	case phaseAwaitingConnect, phaseAuthenticating, phaseClosing:
		if at := transport.At(c.cold.deadlineNanos()); now.Before(at) {
			return at
		}
		c.abortLocked("timed out waiting for the client")
	case phaseOpening:
		return now.Add(wheelInterval)
	case phaseServing:
		return c.checkServing(now)
	}
	return time.Time{}
}

// checkServing is checkDeadlines after CONNACK. Locked.
func (c *conn) checkServing(now time.Time) (again time.Time) {
	again = sooner(sooner(c.checkKeepAlive(now), c.checkProgress(now)), sooner(c.answerUnreadPing(now), c.renewAnswers(now)))
	if c.phase.Load() != phaseServing {
		return again
	}
	again = sooner(again, c.checkStandstill(now))
	if until := c.cold.deadlineNanos(); until != 0 {
		at := transport.At(until)
		if !now.Before(at) { // [MQTT-4.12.1-2]
			c.closeLocked(closeReason{code: packet.CodeNotAuthorized, notify: true, text: "re-authentication was not finished in time"})
			return transport.At(c.cold.deadlineNanos())
		}
		again = sooner(again, at)
	}
	if c.identity == nil || c.identity.Expires.IsZero() {
		return again
	}
	if !now.Before(c.identity.Expires) {
		c.broker.metrics.identitiesExpired.Add(1)
		c.closeLocked(closeReason{code: packet.CodeNotAuthorized, notify: true, text: "the client's credentials have expired"})
		return transport.At(c.cold.deadlineNanos())
	}
	return sooner(again, now.Add(min(c.identity.Expires.Sub(now), identityCheckInterval)))
}

// maxSilence returns for how long the client may send nothing, 0 for ever.
func (a *connectResult) maxSilence() time.Duration {
	return time.Duration(a.keepAliveMs) * time.Millisecond
}

// checkProgress ends a connection if its client does not finish a packet, or does not read what is
// sent to it: both hold memory. By default a client may be as slow as it likes, if bytes move. It is not
// to blame while the broker itself has paused it. Locked.
func (c *conn) checkProgress(now time.Time) (again time.Time) {
	config, patience := c.broker.admission.Config(), max(maxNoProgress, c.accepted.maxSilence())
	packetTimeout, stallTimeout := cmp.Or(config.PacketTimeout, patience), cmp.Or(config.StallTimeout, patience)
	again = now.Add(min(packetTimeout, stallTimeout, progressCheckInterval))
	if c.phase.Load() != phaseServing {
		return again
	}
	if since := c.io.Begun.Load(); since != 0 && c.io.Paused() == 0 {
		if config.PacketTimeout == 0 {
			since = max(since, c.io.LastArrival())
		}
		at := transport.At(since).Add(packetTimeout)
		if !now.Before(at) {
			c.broker.admission.Count(admission.LimitPacketTime)
			c.closeLocked(closeReason{code: packet.CodeUnspecifiedError, notify: true, text: "the rest of a packet did not arrive in time"})
			return transport.At(c.cold.deadlineNanos())
		}
		again = sooner(again, at)
	}
	if stuck := c.io.Stuck.Load(); stuck != 0 {
		_, delivery := c.io.LastMoved()
		at := transport.At(max(stuck, delivery)).Add(stallTimeout)
		if !now.Before(at) {
			c.broker.admission.Count(admission.LimitStalled)
			const reason = "the client does not read what is sent to it"
			c.logClosed(closeReason{code: packet.CodeUnspecifiedError, text: reason})
			c.abortLocked(reason)
			return again
		}
		again = sooner(again, at)
	}
	return again
}

// checkKeepAlive enforces [MQTT-3.1.2-22]. A client is not to blame while the broker does not
// read from it because its publishes or requests are unanswered, or because much output waits and
// the client is reading it or sends something.
func (c *conn) checkKeepAlive(now time.Time) (again time.Time) {
	timeout := c.accepted.maxSilence()
	if timeout == 0 {
		return time.Time{}
	}
	paused, heard := c.io.Paused(), c.io.LastArrival()
	switch stuck := c.io.Stuck.Load(); {
	case paused&(handlingPauses|pausePending) != 0, paused&transport.PauseOutput != 0 && stuck == 0:
		return now.Add(timeout)
	case paused&transport.PauseOutput != 0:
		arrival, delivery := c.io.LastMoved()
		heard = max(heard, stuck, arrival, delivery)
	}
	if at := transport.At(heard).Add(timeout); now.Before(at) {
		return at
	}
	if paused == 0 && !c.io.Quiet() { // this process was frozen, or is too busy to read
		return now.Add(wheelInterval)
	}
	c.broker.metrics.keepAliveTimeouts.Add(1)
	c.closeLocked(closeReason{code: packet.CodeKeepAliveTimeout, notify: true, text: "no packet arrived within one and a half times the keep alive"})
	return transport.At(c.cold.deadlineNanos())
}

// sooner returns the earlier of two times; zero means never.
func sooner(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// sweep checks the deadlines of all connections.
func (b *Broker) sweep() {
	ticker := time.NewTicker(wheelInterval)
	defer ticker.Stop()
	for {
		select {
		case now := <-ticker.C:
			for _, c := range b.wheel.Advance(now) {
				if again := c.checkDeadlines(now); !again.IsZero() {
					b.wheel.Schedule(c, again)
				}
			}
		case <-b.done:
			return
		}
	}
}
