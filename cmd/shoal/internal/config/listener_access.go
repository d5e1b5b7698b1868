package config

import (
	"errors"
	"slices"
)

// Authenticates reports whether the listener has authentication of its own.
func (l *Listener) Authenticates() bool { return l.PasswordFile != "" || len(l.Authentication) > 0 }

// HasRules reports whether the listener has access rules of its own.
func (l *Listener) HasRules() bool { return l.ACLFile != "" || l.ACLRules != "" }

// checkAccess checks the keys that say who may connect to the listener, and what they may do.
func (l *Listener) checkAccess(node *Config) error {
	errs := []error{checkAuthChain(l.where.key("authentication"), l.PasswordFile, l.Authentication)}
	for _, f := range []struct{ key, path string }{{"password-file", l.PasswordFile}, {"acl-file", l.ACLFile}, {"acl-rules", l.ACLRules}} {
		if err := checkReadable(f.path); err != nil {
			errs = append(errs, l.where.key(f.key).errorf("%w", err))
		}
	}
	if l.ACLFile != "" && l.ACLRules != "" {
		errs = append(errs, l.where.key("acl-rules").errorf("conflicts with acl-file; put all rules into one of them"))
	}
	_ = normalizeChoice(&l.ClientID, "any", "required", "username") // a wrong word is reported below
	switch at := l.where.key("client-id"); l.ClientID {
	case "", "any", "required":
	case "username":
		if !l.Authenticates() && !node.Authenticates() {
			errs = append(errs, at.errorf("username needs authentication, such as password-file"))
		}
	default:
		errs = append(errs, at.errorf("%q: want any, required or username", l.ClientID))
	}
	return errors.Join(errs...)
}

// ListenersHaveRules reports whether any listener has access rules of its own.
func (c *Config) ListenersHaveRules() bool {
	return slices.ContainsFunc(c.AllListeners, func(l Listener) bool { return l.HasRules() })
}
