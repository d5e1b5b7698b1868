package broker

import (
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/packet"
)

// This file records connections that fail before they have named their client. One that sends
// nothing is a probe of the port, and is not recorded.

// recordHandshakeError records a failed Handshake. kind is one of access.HandshakeFailures.
func (c *conn) recordHandshakeError(kind string, err error) {
	switch text := err.Error(); {
	case errors.Is(err, access.ErrTLSUnfinished):
		c.recordUnnamed(access.FailedLost, text)
	case kind == access.FailedLost || kind == access.FailedLate:
	case strings.HasPrefix(text, "MQTT "): // at the wrong port, where scanners must not displace it
		c.recordUnnamed("MQTT", text)
	default:
		c.recordUnnamed(kind, text)
	}
}

// recordBadFirstPacket records a first packet that is no valid CONNECT.
func (c *conn) recordBadFirstPacket(err error) {
	if e := (*packet.Error)(nil); errors.As(err, &e) && e.Packet == packet.TypeConnect {
		c.recordUnnamed("CONNECT", err.Error())
		return
	}
	c.recordUnnamed("unknown", "the first packet is no valid CONNECT: "+err.Error())
}

// recordEndBeforeConnect records a connection that ends between TLS and CONNECT. Many libraries check
// the server's certificate only then. Locked.
func (c *conn) recordEndBeforeConnect() {
	if c.peer != nil && c.peer.TLS != nil {
		c.recordUnnamed(access.FailedLost, "the connection ended after the TLS handshake, without CONNECT (does the client accept this server's certificate?)")
	}
}

// recordUnnamed records a failure. why may contain what the client has sent.
func (c *conn) recordUnnamed(class, why string) {
	reason := strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, fmt.Sprintf("listener %s: %.300s", c.listener.name, why))
	from := event.AddressOf(c.remotePeer().Remote)
	c.broker.config.Events.NoteHandshake(class, event.Event{Address: from, Reason: reason})
	isAboutTLS := class == access.FailedTLS || class == access.FailedCertificate || class == access.FailedLost
	if observer := c.broker.config.Clients; observer != nil && isAboutTLS {
		observer.FailedHandshake(from.Addr(), reason)
	}
}
