package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
)

// CheckProofs disconnects the clients whose access.Proof was withdrawn. Call it after password
// files, CAs or revocation lists have changed. Clients that are still connecting check their proofs
// themselves: before they get their session, and again when they are served.
func (b *Broker) CheckProofs() {
	for _, c := range b.connections() {
		c.closeIfRevoked()
	}
}

// closeIfRevoked disconnects the client if its password or certificate was withdrawn. It discards
// the Will, as Mosquitto does, because the client may no longer publish.
func (c *conn) closeIfRevoked() (closed bool) {
	c.io.Lock()
	identity, peer, phase := c.identity, c.peer, c.phase.Load()
	c.unlock()
	if phase != phaseServing {
		return false
	}
	err := access.CheckProofs(identity, peer)
	if err != nil {
		c.close(closeReason{code: packet.CodeAdministrativeAction, notify: true, revoked: true, text: err.Error(), request: &session.CloseRequest{DiscardWill: true}})
	}
	return err != nil
}

// refuseIfRevoked keeps a client from taking over a session with a proof that was withdrawn after
// the handshake or the login.
func (c *conn) refuseIfRevoked(q *connectRequest) error {
	if err := access.CheckProofs(q.identity, c.peer); err != nil {
		return &packet.Error{Code: packet.CodeNotAuthorized, Packet: packet.TypeConnect, Reason: err.Error()}
	}
	return nil
}

// Bans calls f for every ban on this node, and ends those for which it returns true: see
// admission.Control.Bans.
func (b *Broker) Bans(f func(admission.Ban) (lift bool)) { b.admission.Bans(time.Now(), f) }

// SetOperatorBans replaces the bans that operators have set, and disconnects the clients to which
// they apply.
func (b *Broker) SetOperatorBans(list []admission.OperatorBan) {
	b.admission.SetOperatorBans(list)
	if len(list) == 0 {
		return
	}
	for _, c := range b.connections() {
		c.closeIfBanned()
	}
}

// closeIfBanned disconnects the client if an operator has banned it.
func (c *conn) closeIfBanned() {
	c.io.Lock()
	a, identity, phase := c.accepted, c.identity, c.phase.Load()
	c.unlock()
	if phase != phaseServing {
		return
	}
	if c.broker.admission.AdmitUnbanned(a.clientID, identity, c.remotePeer) != nil {
		c.disconnect(packet.CodeAdministrativeAction, "banned by an operator") // 0x8A is for CONNACK only
		c.abandonPending()
	}
}
