package main

import (
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cmd/shoal/config"
)

// listenerAccess is the access control of one listener. For a nil field, the node's setting applies.
type listenerAccess struct {
	authenticator access.Authenticator
	enhanced      access.EnhancedAuthenticator
	authorizer    access.Authorizer
}

// openListenerAccess opens the authentication and rules of the listeners that have their own. node has
// the node's settings.
func (ac *accessControl) openListenerAccess(c *config.Config, node *broker.Config) error {
	ac.byListener = map[string]listenerAccess{}
	var errs []error
	for _, l := range c.AllListeners {
		if !l.Authenticates() && !l.HasRules() {
			continue
		}
		var b broker.Config
		keys := &config.Config{PasswordFile: l.PasswordFile, Authentication: l.Authentication, ACLFile: l.ACLFile, ACLRules: l.ACLRules}
		opened, err := openAccessControl(keys, ac.log, ac.watcher, &b)
		if err != nil {
			errs = append(errs, fmt.Errorf("listener %s: %w", l.Name, err))
			continue
		}
		ac.closers = append(ac.closers, opened.close)
		if !l.HasRules() && node.Authorizer != nil {
			b.Authorizer = nil // it only enforces the permissions in tokens, and must not replace the node's rules
		}
		ac.byListener[l.Name] = listenerAccess{b.Authenticator, b.Enhanced, b.Authorizer}
	}
	return errors.Join(errs...)
}

// applyTo gives a listener its own authentication and rules, if it has any.
func (ac *accessControl) applyTo(l *broker.Listener) {
	own := ac.byListener[l.Name]
	l.Authenticator, l.Enhanced, l.Authorizer = own.authenticator, own.enhanced, own.authorizer
}
