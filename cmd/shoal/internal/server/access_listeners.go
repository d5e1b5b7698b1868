package server

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// listenerAccess is the access control of one listener. For a nil field, the node's setting applies.
type listenerAccess struct {
	authenticator access.Authenticator
	enhanced      access.EnhancedAuthenticator
	authorizer    access.Authorizer
}

// openListenerAccess opens the authentication and rules of the listeners that have their own. The cluster's
// rules go with the authentication, and come before the file that applies at a listener.
func (ac *accessControl) openListenerAccess(c *config.Config) error {
	ac.byListener = map[string]listenerAccess{}
	var errs []error
	for _, l := range c.AllListeners {
		var b broker.Config
		own := &accessControl{log: ac.log, watcher: ac.watcher, logins: ac.logins}
		err := own.open(&config.Config{PasswordFile: l.PasswordFile, Authentication: l.Authentication, ACLFile: l.ACLFile, ACLRules: l.ACLRules}, &b)
		if ac.closers = append(ac.closers, own.close); err != nil {
			errs = append(errs, fmt.Errorf("listener %s: %w", l.Name, err))
			continue
		}
		rules := own.rules
		if !l.HasRules() && ac.rules != nil { // its own only enforce the permissions in tokens
			rules = ac.rules
		}
		described := users.Listener{
			Name: l.Name, Rules: cmp.Or(rules, acl.NewSet("", nil, ac.log)).With(ac.logins), HasFile: l.HasRules() || c.ACLFile != "" || c.ACLRules != "",
			UsesCluster: config.UsesClusterUsers(l.Authentication) || !l.Authenticates() && config.UsesClusterUsers(c.Authentication),
		}
		ac.listeners = append(ac.listeners, described)
		if described.UsesCluster {
			rules = described.Rules
		}
		if l.Authenticates() || l.HasRules() {
			ac.byListener[l.Name] = listenerAccess{b.Authenticator, b.Enhanced, rules}
		}
	}
	return errors.Join(errs...)
}

// usesClusterUsers reports whether the authentication of any listener has the part cluster.
func (ac *accessControl) usesClusterUsers() bool {
	return slices.ContainsFunc(ac.listeners, func(l users.Listener) bool { return l.UsesCluster })
}

// applyTo gives a listener its own authentication and rules, if it has any.
func (ac *accessControl) applyTo(l *broker.Listener) {
	own := ac.byListener[l.Name]
	l.Authenticator, l.Enhanced, l.Authorizer = own.authenticator, own.enhanced, own.authorizer
}
