package broker

import (
	"errors"
	"time"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
)

// KeptOutObserver is a ClientObserver that also learns why clients are kept out. It never hears of a client that has
// failed to prove who it is, nor of refusals because the server cannot serve at the moment. Control characters go to Denied.
type KeptOutObserver interface {
	ClientObserver
	// RefusedUser is called for a CONNECT that is refused although it has proved its user, or that is anonymous
	// and finds its session owned by another.
	RefusedUser(client, user string, code packet.Code, reason string)
	// Closed is called when the server ends a connection of this age for a takeover, or for what its client has sent.
	// user is "" for an anonymous client.
	Closed(client, user string, age time.Duration, code packet.Code, reason string)
}

// isAboutClient reports whether a Reason Code says that the client, or its rights, have to change.
func isAboutClient(code packet.Code) bool {
	switch code {
	case packet.CodeMalformedPacket, packet.CodeProtocolError, packet.CodeClientIdentifierNotValid, packet.CodeNotAuthorized, packet.CodeBanned,
		packet.CodeSessionTakenOver, packet.CodeTopicFilterInvalid, packet.CodeTopicNameInvalid, packet.CodeReceiveMaximumExceeded,
		packet.CodeTopicAliasInvalid, packet.CodePacketTooLarge, packet.CodeQuotaExceeded:
		return true
	}
	return false
}

func (c *conn) reportRefusedUser(q *connectRequest, err error) {
	observer, ok := c.broker.config.Clients.(KeptOutObserver)
	user, code := usernameOr(q.identity, ""), refusalCode(err)
	isKnown := user != "" || errors.Is(err, session.ErrOtherPayer)
	if ok && isKnown && isAboutClient(code) && !message.IsControlReason(err.Error()) {
		observer.RefusedUser(q.packet.ClientID, user, code, err.Error())
	}
}

// reportClosed is for a connection that was served. Locked.
func (c *conn) reportClosed(e closeReason) {
	if observer, ok := c.broker.config.Clients.(KeptOutObserver); ok && isAboutClient(e.code) && !message.IsControlReason(e.text) {
		observer.Closed(c.accepted.clientID, usernameOr(c.identity, ""), c.broker.metrics.clock()-c.accepted.connectedAt, e.code, e.text)
	}
}
