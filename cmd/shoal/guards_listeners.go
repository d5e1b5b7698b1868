package main

import (
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cmd/shoal/config"
)

// ownGuards are the guards of one listener. Where a field is nil, the node's applies.
type ownGuards struct {
	authenticator access.Authenticator
	enhanced      access.EnhancedAuthenticator
	authorizer    access.Authorizer
}

// openOwn opens the guards of the listeners that have their own. node has those of the node.
func (g *guards) openOwn(c *config.Config, node *broker.Config) error {
	g.own = map[string]ownGuards{}
	var errs []error
	for _, l := range c.AllListeners {
		if !l.Authenticates() && !l.HasRules() {
			continue
		}
		var b broker.Config
		keys := &config.Config{PasswordFile: l.PasswordFile, Authentication: l.Authentication, ACLFile: l.ACLFile, ACLRules: l.ACLRules}
		opened, err := openGuards(keys, g.log, g.watcher, &b)
		if err != nil {
			errs = append(errs, fmt.Errorf("listener %s: %w", l.Name, err))
			continue
		}
		g.closers = append(g.closers, opened.close)
		if !l.HasRules() && node.Authorizer != nil {
			b.Authorizer = nil // it only enforces the permissions in tokens, and must not replace the node's rules
		}
		g.own[l.Name] = ownGuards{b.Authenticator, b.Enhanced, b.Authorizer}
	}
	return errors.Join(errs...)
}

// guard gives a listener its own guards, if it has any.
func (g *guards) guard(l *broker.Listener) {
	own := g.own[l.Name]
	l.Authenticator, l.Enhanced, l.Authorizer = own.authenticator, own.enhanced, own.authorizer
}
