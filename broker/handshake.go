package broker

import (
	"errors"
	"log/slog"
	"net"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/transport"
)

// This file handles a connection until its CONNECT is complete. Nothing is known about the client
// yet, so its memory and its log lines are limited.

// start begins to read from the client. If a is not nil, its Handshake comes first.
func (c *conn) start(a access.Handshaker) {
	c.io.Lock()
	defer c.unlock()
	c.broker.wheel.Schedule(c, transport.At(c.cold.deadlineNanos()))
	if a != nil && c.phase.Load() == phaseAwaitingConnect {
		c.io.Pause(pauseHandshake)
		c.io.Spawn(func() { c.handshake(a) })
		return
	}
	c.resume(0)
}

// handshake runs the handshakes that precede MQTT, such as TLS.
func (c *conn) handshake(a access.Handshaker) {
	peer, err := a.Handshake(func(client net.Addr) error {
		return c.broker.admission.AdmitAddress(client, c.broker.canServeAll)
	})
	if errors.Is(err, admission.ErrBannedAddress) {
		c.broker.admission.Pace.GiveBack()
		c.listener.limits.Pace.GiveBack()
		c.abort(err.Error())
		return
	}
	if err != nil {
		c.handshakeFailed(err)
		return
	}
	peer.Listener = c.listener.name
	held := a.Held()
	if b, ok := a.(access.Unwrapper); ok {
		if tcp, read := b.Unwrap(); tcp != nil {
			if err := c.io.Replace(tcp, read); err != nil {
				c.abort(err.Error())
				return
			}
			held = 0
		}
	}
	if err := c.io.Park(); err != nil {
		c.abort(err.Error())
		return
	}
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != phaseAwaitingConnect {
		return
	}
	c.setMemory(memory.Transports, held)
	c.peer = peer
	c.resume(pauseHandshake)
}

// handshakeFailed ends a connection whose Handshake has failed. The log has the address
// of the client, or of its proxy if the client's address is not known yet.
func (c *conn) handshakeFailed(err error) {
	c.io.Lock()
	late := transport.Nanos(time.Now()) >= c.cold.deadlineNanos()
	c.unlock()
	kind := access.FailedLost
	var e *access.HandshakeError
	switch {
	case late:
		kind = access.FailedLate
	case errors.As(err, &e):
		kind = e.Reason
	}
	c.listener.counts.handshakeFailed(kind)
	c.recordHandshakeError(kind, err)
	level := slog.LevelInfo
	if kind == access.FailedLost || kind == access.FailedLate { // scanners and impatient clients
		level = slog.LevelDebug
	}
	c.logUnauthenticated(level, "connection failed before MQTT began", "reason", kind, "error", access.Logged(err.Error()))
	c.abort(err.Error())
}

// logUnauthenticated logs something about a client that is not authenticated. Above Debug it writes
// one line a second for each listener, so that nobody can fill the log.
func (c *conn) logUnauthenticated(level slog.Level, text string, args ...any) {
	if level > slog.LevelDebug {
		last, now := c.listener.counts.lastLogged.Load(), time.Now().Unix()
		if last == now || !c.listener.counts.lastLogged.CompareAndSwap(last, now) {
			level = slog.LevelDebug
		}
	}
	args = append(args, "listener", c.listener.name, "remote", c.remotePeer().Remote)
	c.broker.log.Log(c.broker.ctx, level, text, args...)
}

// refusePartialConnect refuses a CONNECT that has arrived only in part, if memory is short: the whole
// packet would be refused too. It waits until the client's version is known.
func (c *conn) refusePartialConnect(b []byte) {
	if c.phase.Load() == phaseAwaitingConnect && c.broker.memory.IsShort(memory.RefuseConnects) {
		if v := packet.ConnectVersion(b); v != 0 {
			c.format.version = v
			c.refuse(errShortOfMemory)
		}
	}
}

// maxPacketBytes returns the size limit of the next packet. Before CONNACK the limit is lower,
// because the client is not authenticated.
func (c *conn) maxPacketBytes() int {
	if c.phase.Load() < phaseServing || c.accepted == nil { // or the connection ended before CONNACK
		return min(c.listener.limits.Bounds().MaxPacketBytes, c.broker.admission.Config().MaxConnectBytes)
	}
	return c.accepted.bounds.Load().MaxPacketBytes
}

// accountHalfOpen records the memory that the connection holds before its CONNACK: the CONNECT, and
// what has arrived after the first size bytes of b. If all such connections together hold too
// much, the one that holds most is closed.
func (c *conn) accountHalfOpen(b []byte, size int) {
	if size <= len(b) {
		b = b[size:]
	}
	c.io.Lock()
	kept := c.account.Kept(memory.Connect) // under the lock, because CONNACK may change it
	c.unlock()
	bytes := kept + len(b)
	switch {
	case len(b) <= transport.ChunkBytes/2:
	case len(b) == cap(b): // the buffer is about to grow
		bytes = kept + max(min(size, 2*cap(b)), cap(b))
	default: // the buffer keeps its size
		bytes = kept + cap(b)
	}
	var heaviest *conn
	tooMuch := false
	c.io.Lock()
	if c.phase.Load() < phaseServing {
		heaviest, tooMuch = c.broker.halfOpen.Hold(c, bytes)
	}
	c.unlock()
	if tooMuch {
		heaviest.evictHalfOpen("connections that wait for CONNACK hold too much memory, and this one holds most")
	}
}

// evictHalfOpen ends and counts a connection, unless it has ended or got its CONNACK since it was chosen.
func (c *conn) evictHalfOpen(reason string) {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() < phaseServing {
		c.broker.metrics.halfOpenClosed.Add(1)
		c.abortLocked(reason)
	}
}

// countTooLarge counts a packet that is larger than allowed, and logs it if it is a CONNECT.
// begun is the part that has arrived.
func (c *conn) countTooLarge(err error, begun []byte) {
	var e *packet.Error
	if !errors.As(err, &e) || e.Code != packet.CodePacketTooLarge {
		return
	}
	c.broker.admission.Count(admission.LimitPacketSize)
	if e.Packet == packet.TypeConnect && c.phase.Load() == phaseAwaitingConnect {
		c.format.version = packet.ConnectVersion(begun) // so that CONNACK can say why
		c.logUnauthenticated(slog.LevelInfo, "CONNECT exceeds the size limit", "bytes", packet.Needed(begun), "max", c.maxPacketBytes())
	}
}

// detectForeignProtocol returns the protocol of a client that does not speak MQTT, or "" if it may be
// MQTT.
func detectForeignProtocol(b []byte) string {
	begins := func(s string) bool { return len(b) >= len(s) && string(b[:len(s)]) == s }
	switch {
	case begins("\x16\x03"):
		return "TLS"
	case begins("PROXY "), begins("\r\n\r\n\x00\r\nQUIT\n"):
		return "a PROXY header, from an address that is not trusted to send it,"
	case begins("GET "), begins("POST "), begins("HEAD "), begins("PUT "), begins("OPTIONS "), begins("PRI * HTTP"):
		return "HTTP"
	}
	return ""
}

// refuseForeignProtocol ends the connection of a client that has connected to the wrong listener,
// and logs which protocol it speaks.
func (c *conn) refuseForeignProtocol(what string) {
	c.logUnauthenticated(slog.LevelInfo, "a client uses another protocol than MQTT", "looks_like", what)
	reason := "this looks like " + what + " on a listener for MQTT"
	c.recordUnnamed(what, reason)
	c.refuseConnect(packet.CodeMalformedPacket, errors.New(reason))
}
