package broker

import (
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
)

// CheckProofs disconnects the clients whose access.Proof was withdrawn. Call it after password
// files, CAs or revocation lists have changed. Clients that are still connecting check their proofs
// themselves: before they get their session, and again when they are served.
func (b *Broker) CheckProofs() {
	for _, c := range b.connections() {
		c.endIfWithdrawn()
	}
}

// endIfWithdrawn discards the Will, as Mosquitto does: the client may no longer publish.
func (c *conn) endIfWithdrawn() {
	c.io.Lock()
	who, peer, phase := c.who, c.peer, c.phase.Load()
	c.io.Unlock()
	if phase != serving {
		return
	}
	if err := access.CheckProofs(who, peer); err != nil {
		c.end(ending{code: packet.CodeAdministrativeAction, farewell: true, why: err.Error(), request: &session.CloseRequest{DiscardWill: true}})
	}
}

// refuseWithdrawn keeps a client from taking over a session with a proof that was withdrawn after
// the handshake or the login.
func (q *connect) refuseWithdrawn() error {
	if err := access.CheckProofs(q.who, q.peer); err != nil {
		return &packet.Error{Code: packet.CodeNotAuthorized, Packet: packet.TypeConnect, Reason: err.Error()}
	}
	return nil
}
