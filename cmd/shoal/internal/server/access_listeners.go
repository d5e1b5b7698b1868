package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	shoalpb "github.com/shoalmq/shoal/proto"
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
		own := &accessControl{log: ac.log, watcher: ac.watcher, env: ac.env, logins: ac.logins}
		err := own.open(&config.Config{PasswordFile: l.PasswordFile, Authentication: l.Authentication, ACLFile: l.ACLFile, ACLRules: l.ACLRules}, &b)
		if ac.ofListeners = append(ac.ofListeners, own); err != nil {
			errs = append(errs, fmt.Errorf("listener %s: %w", l.Name, err))
			continue
		}
		rules := own.rules
		if !l.HasRules() && ac.rules != nil { // its own only enforce the permissions in tokens
			rules = ac.rules
		}
		authentication := ac
		if l.Authenticates() {
			authentication = own
		}
		usesCluster := config.UsesClusterUsers(authentication.methods)
		if rules = cmp.Or(rules, acl.NewSet("", nil, ac.log)); usesCluster {
			rules = rules.With(ac.logins)
		}
		ac.listeners = append(ac.listeners, users.Listener{
			Name: l.Name, Chain: authentication.describeChain(&l), AllowAnonymous: l.AllowAnonymous != nil && *l.AllowAnonymous, UsesCluster: usesCluster,
			Tenant: l.Tenant, Rules: rules, RuleFile: cmp.Or(l.ACLRules, l.ACLFile, c.ACLRules, c.ACLFile),
		})
		if l.Authenticates() || l.HasRules() {
			ac.byListener[l.Name] = listenerAccess{b.Authenticator, b.Enhanced, rules}
		}
	}
	return errors.Join(errs...)
}

// describeChain returns the parts that can name the user of a listener's client.
func (ac *accessControl) describeChain(l *config.Listener) []users.Part {
	if ac.chain == nil {
		return nil
	}
	parts := []users.Part{}
	for i := range ac.methods {
		parts = append(parts, methodOf(&ac.methods[i]).describe(&ac.methods[i], ac.chain[i], l)...)
	}
	return parts
}

// describeListeners returns the listeners for questions about access.
func (s *Server) describeListeners() []users.Listener {
	list := slices.Clone(s.access.listeners)
	for i := range list {
		at := s.brokerListener(&s.config.AllListeners[i])
		list[i].Preview = func(c *access.Client) (string, *admission.Limits, error) { return s.broker.Preview(at, c) }
	}
	return list
}

// logAccessGaps warns of rules that do not hold, until ctx ends.
func (s *Server) logAccessGaps(ctx context.Context) {
	s.users.LogGaps(ctx, s.log.With("component", "config", "node", s.config.NodeID))
}

// deniesWill is cluster.Config.DeniesWill.
func (ac *accessControl) deniesWill(all *directory.Users, login *shoalpb.Login, will *shoalpb.Message) bool {
	return ac.logins.DeniesWill(ac.listeners, ac.watcher.LastLoad(), all, login, will)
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
