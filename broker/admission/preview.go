package admission

import (
	"fmt"

	"github.com/shoalmq/shoal/broker/access"
)

// This file answers questions about a client that does not connect. Nothing is counted or logged.

// CheckUnbanned returns access.ErrBanned, wrapped, if AdmitUnbanned would refuse a client.
func (a *Control) CheckUnbanned(client string, who *access.Identity, from *access.Peer) error {
	if b := a.operator.Load().find(client, who, func() *access.Peer { return from }); b != nil {
		return fmt.Errorf("an operator has %w %s", access.ErrBanned, b.String())
	}
	return nil
}

// LimitsOf returns the limits that AdmitClient would give a client of a user.
func (a *Control) LimitsOf(l *ListenerLimits, who *access.Identity) *Limits {
	c := a.Config()
	return c.NewListener(l).Bounds().forUser(c.OfUser(who), a.users.storedOf(who))
}
