package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/watch"
	"github.com/shoalmq/shoal/cmd/shoal/config"
)

// guards are the configured authentication and authorization. The watcher loads their files
// again when they change. close ends the guards.
type guards struct {
	log     *slog.Logger
	watcher *watch.Watcher
	chain   auth.Chain
	rules   *acl.Set // nil if there are none
	closers []func()
	// own has the guards of the listeners that have their own, by name.
	own map[string]ownGuards
}

// openGuards opens the configured guards and gives them to the broker. Its error has those of all guards.
func openGuards(c *config.Config, log *slog.Logger, w *watch.Watcher, b *broker.Config) (*guards, error) {
	g := &guards{log: log, watcher: w}
	err := g.authentication(c)
	if c.Authenticates() {
		b.Authenticator, b.Enhanced = g.chain, g.chain
	}
	if err := errors.Join(err, g.authorization(c, b), g.openOwn(c, b)); err != nil {
		g.close()
		return nil, err
	}
	return g, nil
}

func (g *guards) close() {
	for _, c := range g.closers {
		c()
	}
}

// authentication opens the chain of authentication methods.
func (g *guards) authentication(c *config.Config) error {
	for _, warning := range c.AuthenticationWarnings() {
		g.log.Warn(warning)
	}
	parts := c.Authentication
	if c.PasswordFile != "" {
		parts = append([]config.Authentication{{PasswordFile: c.PasswordFile}}, parts...)
	}
	var errs []error
	for i := range parts {
		part, err := g.part(&parts[i])
		if err != nil {
			errs = append(errs, fmt.Errorf("open authentication: %w", err))
			continue
		}
		g.chain = append(g.chain, part)
	}
	return errors.Join(errs...)
}

// authorization gives the configured access rules to the broker. If there are none but
// clients authenticate, the broker still gets an Authorizer, which enforces the permissions
// in their tokens.
func (g *guards) authorization(c *config.Config, b *broker.Config) error {
	path, parse := c.ACLFile, acl.ParseMosquitto
	if c.ACLRules != "" {
		path, parse = c.ACLRules, acl.ParseYAML
	}
	if path == "" && !c.Authenticates() {
		return nil
	}
	s := acl.NewSet(path, parse, g.log)
	b.Authorizer, g.rules = s, s
	if path == "" {
		return nil
	}
	if err := g.watcher.Add("rules", []string{path}, s.Load); err != nil {
		return fmt.Errorf("open authorization: %w", err)
	}
	return nil
}

func (g *guards) part(a *config.Authentication) (access.Authenticator, error) {
	switch {
	case a.PasswordFile != "":
		p := auth.NewPasswords(a.PasswordFile)
		return p, g.watcher.Add("passwords", []string{a.PasswordFile}, p.Load)
	case a.Certificate != nil:
		return auth.NewCertificates(a.Certificate.Username, a.Certificate.ClientID)
	case a.SCRAM != nil:
		s := auth.NewSCRAM(a.SCRAM.File)
		return s, g.watcher.Add("passwords", []string{a.SCRAM.File}, s.Load)
	case a.JWT != nil:
		return g.tokens(a.JWT)
	}
	h := a.HTTP
	if h == nil { // config check goes on after errors
		return nil, errors.New("a part names no method")
	}
	b, err := auth.NewCallback(auth.CallbackConfig{
		URL: h.URL, Method: h.Method, Body: h.Fields(), Client: httpClient(&h.Client), Timeout: time.Duration(h.Timeout),
		CacheAllowed: time.Duration(h.CacheAllowed), CacheDenied: time.Duration(h.CacheDenied),
	})
	if err != nil {
		return nil, err
	}
	g.closers = append(g.closers, b.Close)
	return b, nil
}

// tokenLeeway is the default tolerance for the times in tokens. Clocks that use NTP differ by
// less.
const tokenLeeway = 5 * time.Second

func (g *guards) tokens(t *config.JWT) (access.Authenticator, error) {
	j, err := auth.NewJWT(auth.JWTConfig{
		Log: g.log, FromUsername: t.From == "username", Algorithms: t.Algorithms,
		Keys: auth.KeysConfig{
			SecretFile: t.SecretFile, KeyFiles: t.KeyFiles, JWKSFile: t.JWKSFile, JWKSURL: t.JWKSURL,
			Remote: auth.RemoteConfig{Client: httpClient(&t.Client), Refresh: time.Duration(t.Refresh), MaxAge: time.Duration(t.MaxAge)},
		},
		Issuer: t.Issuer, Audience: t.Audience, Leeway: cmp.Or(time.Duration(t.Leeway), tokenLeeway), AllowEndless: t.AllowEndless, Required: t.Required,
		UsernameClaim: t.UsernameClaim, ClientIDClaim: t.ClientIDClaim, GroupsClaim: t.GroupsClaim, ACLClaim: t.PermissionClaim,
	})
	if err != nil {
		return nil, err
	}
	g.closers = append(g.closers, j.Close)
	if files := j.Files(); len(files) > 0 {
		return j, g.watcher.Add("keys of tokens", files, j.Load)
	}
	return j, nil
}

func httpClient(c *config.HTTPClient) auth.HTTPConfig {
	return auth.HTTPConfig{CAFile: c.CA, CertFile: c.Cert, KeyFile: c.Key, HeadersFile: c.Headers}
}
