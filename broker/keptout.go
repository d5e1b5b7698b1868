package broker

import (
	"errors"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
)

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

func (c *conn) reportRefusedUser(q *connectRequest, client string, err error) {
	observer := c.broker.config.Clients
	user, code := usernameOr(q.identity, ""), refusalCode(err)
	isKnown := user != "" || errors.Is(err, session.ErrOtherPayer)
	if observer != nil && isKnown && isAboutClient(code) && !message.IsControlReason(err.Error()) && !isTenantFull(access.NamespaceOf(q.identity), err) {
		observer.RefusedUser(client, user, code, err.Error())
	}
}

// reportClosed is for a connection that was served. Locked.
func (c *conn) reportClosed(e closeReason) {
	if observer := c.broker.config.Clients; observer != nil && isAboutClient(e.code) && !message.IsControlReason(e.text) {
		observer.Closed(c.accepted.clientID, usernameOr(c.identity, ""), c.broker.metrics.clock()-c.accepted.connectedAt, e.code, e.text)
	}
}
