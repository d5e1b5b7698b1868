package server

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// accessControl is the configured authentication and authorization. The watcher reloads their files
// when they change.
type accessControl struct {
	log     *slog.Logger
	watcher *filewatch.Watcher
	chain   auth.Chain
	methods []config.Authentication // of the parts of chain
	rules   *acl.Set                // nil if there are none
	closers []func()
	env     *Env
	// ofListeners has what listeners have opened for themselves.
	ofListeners []*accessControl
	// logins has the cluster's users, and the limit for guesses. All listeners share it.
	logins *users.Logins
	// byListener has the listeners that have their own authentication or rules, by name.
	byListener map[string]listenerAccess
	// listeners describes the rules of all listeners, for questions of operators.
	listeners []users.Listener
}

// openAccessControl opens the configured authentication and rules, and sets them in b. It reports all
// errors, not only the first.
func openAccessControl(c *config.Config, log *slog.Logger, w *filewatch.Watcher, env *Env, b *broker.Config) (*accessControl, error) {
	ac := &accessControl{log: log, watcher: w, env: env, logins: users.NewLogins(env.now)}
	if err := errors.Join(ac.open(c, b), ac.openListenerAccess(c)); err != nil {
		ac.close()
		return nil, err
	}
	if config.UsesClusterUsers(c.Authentication) {
		ac.rules = ac.rules.With(ac.logins)
		b.Authorizer = ac.rules
	}
	if ac.usesClusterUsers() { // all listeners share user names and sessions
		b.Guard = ac.logins
	}
	return ac, nil
}

// open opens the authentication and the rule file of the node, or of one listener.
func (ac *accessControl) open(c *config.Config, b *broker.Config) error {
	err := ac.openAuthentication(c)
	if c.Authenticates() {
		b.Authenticator, b.Enhanced = ac.chain, ac.chain
	}
	return errors.Join(err, ac.openAuthorization(c, b))
}

func (ac *accessControl) close() {
	for _, c := range ac.closers {
		c()
	}
	for _, own := range ac.ofListeners {
		own.close()
	}
}

// openAuthentication opens the chain of authentication methods.
func (ac *accessControl) openAuthentication(c *config.Config) error {
	for _, warning := range c.AuthenticationWarnings() {
		ac.log.Warn(warning)
	}
	methods := c.Authentication
	if c.PasswordFile != "" {
		methods = append([]config.Authentication{{PasswordFile: c.PasswordFile}}, methods...)
	}
	var errs []error
	for i := range methods {
		method, err := methodOf(&methods[i]).open(ac, &methods[i])
		if err != nil {
			errs = append(errs, fmt.Errorf("open authentication: %w", err))
			continue
		}
		ac.chain, ac.methods = append(ac.chain, method), append(ac.methods, methods[i])
	}
	return errors.Join(errs...)
}

// openAuthorization gives the configured access rules to the broker. If there are none but
// clients authenticate, the broker still gets an Authorizer, which enforces the permissions
// in their tokens.
func (ac *accessControl) openAuthorization(c *config.Config, b *broker.Config) error {
	path, parse := c.ACLFile, acl.ParseMosquitto
	if c.ACLRules != "" {
		path, parse = c.ACLRules, acl.ParseYAML
	}
	if path == "" && !c.Authenticates() {
		return nil
	}
	s := acl.NewSet(path, parse, ac.log)
	b.Authorizer, ac.rules = s, s
	if path == "" {
		return nil
	}
	if err := ac.watcher.Add("rules", []string{path}, s.Load); err != nil {
		return fmt.Errorf("open authorization: %w", err)
	}
	return nil
}

// failures returns the servers that fail, of the node and of all listeners.
func (ac *accessControl) failures() (list []auth.Failure) {
	for _, opened := range ac.chain {
		if remote, ok := opened.(remoteMethod); ok {
			list = append(list, remote.Failures()...)
		}
	}
	for _, own := range ac.ofListeners {
		list = append(list, own.failures()...)
	}
	return list
}
