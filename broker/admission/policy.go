package admission

import (
	"context"
	"errors"

	"github.com/shoalmq/shoal/broker/access"
)

// Policy says how a listener authenticates and authorizes its clients. It does not change.
type Policy struct {
	// AllowAnonymous admits clients without User Name, Password and verified certificate, and
	// the Authenticator is not asked about them. It also admits those for which that returns
	// access.ErrAnonymous. If there is no Authenticator, it admits all clients.
	AllowAnonymous bool
	Authenticator  access.Authenticator
	// Enhanced provides the methods of enhanced authentication; nil allows none.
	Enhanced access.EnhancedAuthenticator
	// Authorizer decides what clients may do; nil allows everything.
	Authorizer access.Authorizer
}

// AsksNobody reports whether there is neither an Authenticator nor an Authorizer. Then the
// decision cannot block and needs no goroutine.
func (p *Policy) AsksNobody() bool { return p.Authenticator == nil && p.Authorizer == nil }

// Authenticate returns who a client is, nil for an anonymous one. The Authenticator may
// block until ctx ends.
func (p *Policy) Authenticate(ctx context.Context, c *access.Credentials) (*access.Identity, error) {
	if p.AllowAnonymous && (p.Authenticator == nil || !c.HasUsername && !c.HasPassword && !c.Peer.HasCertificate()) {
		return nil, nil // without an Authenticator the User Name is not verified
	}
	if p.Authenticator == nil {
		return nil, access.ErrNotAuthorized
	}
	who, err := p.Authenticator.Authenticate(ctx, c)
	if p.AllowAnonymous && errors.Is(err, access.ErrAnonymous) { // its certificate is not configured to supply a user name
		return who, nil
	}
	if err == nil && who == nil {
		who = &access.Identity{Username: c.Username}
	}
	if err == nil && ctx.Err() != nil { // the answer came too late
		err = context.Cause(ctx)
	}
	return who, err
}

// Permissions returns what a client may do; nil allows everything.
func (p *Policy) Permissions(c *access.Client) (access.Permissions, error) {
	if p.Authorizer == nil {
		if c.Identity != nil && c.Identity.Grants != nil { // nobody would enforce them
			return nil, errors.New("the identity carries rights, but no Authorizer is configured to enforce them")
		}
		return nil, nil
	}
	if c.Identity == nil {
		c.Identity = &access.Identity{}
	}
	return p.Authorizer.Permissions(c)
}
