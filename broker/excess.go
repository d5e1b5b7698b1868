package broker

import "github.com/shoalmq/shoal/broker/packet"

// This file handles clients that publish more than may be unfinished: MQTT 5 clients that ignore the Receive Maximum, as
// MQTT.js does, and MQTT 3 clients, which have none, with more than maxExchanges at QoS 2. The excess stays pending, in
// order. limitPending bounds it.

// mayBeExcess reports whether isExcess has to look at a PUBLISH. It is for the packet handler, and needs no lock.
func (c *conn) mayBeExcess(h packet.Header) bool {
	if c.format.version != packet.V5 {
		return h.Flags>>1&3 == 2
	}
	return c.incoming != nil && c.incoming.wasFull
}

// isExcess reports whether a PUBLISH must wait until earlier ones are finished. It need not after the connection has
// ended, because no PUBREL will come. Locked.
func (c *conn) isExcess(p *pendingPacket) bool {
	in := c.incoming
	switch {
	case in == nil || p.header.Type != packet.TypePublish || p.header.Flags>>1&3 == 0 || c.phase.Load() >= phaseClosing:
		return false
	case c.format.version == packet.V5 && !c.isReceiveMaximumReached():
		return false
	case c.format.version != packet.V5 && (p.id == 0 || in.session.Exchanges() < maxExchanges):
		return false
	}
	return p.id == 0 || !in.session.Knows(p.id) // a repeat begins no exchange
}

// isReceiveMaximumReached reports whether further messages of an MQTT 5 client have to wait. c.incoming is not nil. Locked.
func (c *conn) isReceiveMaximumReached() bool {
	limits := c.accepted.bounds.Load().Limits
	return limits.ExcessWaits && c.incoming.session.Unfinished() >= int(limits.ReceiveMaximum)
}

// awaitsPubrel reports whether only a PUBREL from the client can make room for its excess. Locked.
func (c *conn) awaitsPubrel() bool {
	return c.format.version != packet.V5 || c.incoming.pubacks.Len() == 0 && !c.awaitsRoom
}

// closeForExcess ends the connection of a client whose next PUBREL is too far behind. Locked.
func (c *conn) closeForExcess() {
	code := packet.CodeQuotaExceeded
	if c.format.version == packet.V5 {
		code = packet.CodeReceiveMaximumExceeded
	}
	c.closeLocked(closeReason{code: code, notify: true, text: "too many messages wait until earlier ones are completed with PUBREL"})
}
