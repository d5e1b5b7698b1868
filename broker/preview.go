package broker

import (
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
)

// Preview takes an authenticated client through the steps of a CONNECT that depend on its names, apart from the
// Authorizer. It returns the Client Identifier, by the client's own name, and the limits that the client would get. It changes and counts nothing.
func (b *Broker) Preview(at *Listener, c *access.Client) (clientID string, limits *admission.Limits, err error) {
	if err := b.admission.CheckUnbanned(b.earlyClientID(c.ID), nil, c.Peer); err != nil {
		return "", nil, err
	}
	if clientID, err = at.ClientIDs.choose(c.ID, c.Identity); err != nil {
		return "", nil, err
	}
	mounted, who, err := b.enterTenant(clientID, c.Identity, at.Tenant)
	if err != nil {
		return "", nil, err
	}
	if err := checkOwnClientID(mounted, who); err != nil {
		return "", nil, err
	}
	if _, err := b.askGuard(mounted, who, nil); err != nil {
		return "", nil, err
	}
	return clientID, b.admission.LimitsOf(&at.Limits, who), b.admission.CheckUnbanned(mounted, who, c.Peer)
}
