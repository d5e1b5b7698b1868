package server

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// authMethod is all that the server knows about one method of authentication.
type authMethod struct {
	open func(*accessControl, *config.Authentication) (access.Authenticator, error)
	// describe returns the ways in which the opened method can name the user of a listener's client.
	describe func(*config.Authentication, access.Authenticator, *config.Listener) []users.Part
	// users returns the password file of the method, if any, and whether it knows other users.
	users func(*config.Authentication) (file string, hasOthers bool)
	// unit is what its files hold, if the opened method is fingerprinted.
	unit string
	// report, if not nil, adds settings that should be the same on all nodes.
	report func(a *config.Authentication, area health.SettingsArea, prefix string)
}

// remoteMethod is an opened method that depends on another server.
type remoteMethod interface{ Failures() []auth.Failure }

var _, _ remoteMethod = (*auth.JWT)(nil), (*auth.Callback)(nil)

// authMethods has a row for each key of config.Authentication.
var authMethods = map[string]authMethod{
	"password-file": {
		open: func(ac *accessControl, a *config.Authentication) (access.Authenticator, error) {
			p := auth.NewPasswords(a.PasswordFile)
			p.Guesses = ac.logins.Guesses.Count
			return p, ac.watcher.Add("passwords", []string{a.PasswordFile}, p.Load)
		},
		describe: func(a *config.Authentication, opened access.Authenticator, _ *config.Listener) []users.Part {
			return []users.Part{{Kind: users.PasswordFile, File: a.PasswordFile, Has: opened.(*auth.Passwords).Has, Names: opened.(*auth.Passwords).Names}}
		},
		users: func(a *config.Authentication) (string, bool) { return a.PasswordFile, false },
		unit:  "user",
	},
	"scram": {
		open: func(ac *accessControl, a *config.Authentication) (access.Authenticator, error) {
			s := auth.NewSCRAM(a.SCRAM.File)
			s.Guesses = ac.logins.Guesses.Count
			return s, ac.watcher.Add("passwords", []string{a.SCRAM.File}, s.Load)
		},
		describe: func(a *config.Authentication, opened access.Authenticator, _ *config.Listener) []users.Part {
			return []users.Part{{Kind: users.SCRAM, File: a.SCRAM.File, Has: opened.(*auth.SCRAM).Has, Names: opened.(*auth.SCRAM).Names}}
		},
		users: func(a *config.Authentication) (string, bool) { return a.SCRAM.File, false },
		unit:  "user",
	},
	"certificate": {
		open: func(_ *accessControl, a *config.Authentication) (access.Authenticator, error) {
			return auth.NewCertificates(a.Certificate.Username, a.Certificate.ClientID)
		},
		describe: func(a *config.Authentication, _ access.Authenticator, l *config.Listener) []users.Part {
			return certificatePart(l, users.Certificate, a.Certificate.Username, a.Certificate.ClientID)
		},
		users: func(a *config.Authentication) (string, bool) { return "", a.Certificate.Username != "" },
	},
	"cluster": {
		open: func(ac *accessControl, a *config.Authentication) (access.Authenticator, error) {
			if a.Cluster.Certificate != "" {
				return ac.logins.WithCertificates(a.Cluster.Certificate)
			}
			return ac.logins, nil
		},
		describe: func(a *config.Authentication, _ access.Authenticator, l *config.Listener) []users.Part {
			return append(certificatePart(l, users.ClusterCertificate, a.Cluster.Certificate, ""), users.Part{Kind: users.ClusterUsers})
		},
		users: knowsOtherUsers,
		report: func(a *config.Authentication, area health.SettingsArea, prefix string) {
			if field := a.Cluster.Certificate; field != "" {
				area[prefix+"cluster.certificate"] = health.SettingValue{Text: field}
			}
		},
	},
	"jwt": {
		open: func(ac *accessControl, a *config.Authentication) (access.Authenticator, error) {
			j, err := openJWT(a.JWT, ac.log, ac.watcher, ac.env)
			if err != nil {
				return nil, err
			}
			ac.closers = append(ac.closers, j.Close)
			return j, nil
		},
		describe: describedAs(users.Token),
		users:    knowsOtherUsers,
		unit:     "key",
	},
	"http": {
		open:     openCallback,
		describe: describedAs(users.BackEnd),
		users:    knowsOtherUsers,
		report: func(a *config.Authentication, area health.SettingsArea, prefix string) {
			if a.HTTP.Authorization != nil {
				area[prefix+"http.authorization"] = health.SettingValue{Text: "on"}
			}
		},
	},
	"": { // config check goes on after errors
		open: func(*accessControl, *config.Authentication) (access.Authenticator, error) {
			return nil, errors.New("an entry of authentication names no method")
		},
		users: knowsOtherUsers,
	},
}

func methodOf(a *config.Authentication) authMethod { return authMethods[config.MethodOf(a)] }

func knowsOtherUsers(*config.Authentication) (string, bool) { return "", true }

func describedAs(kind users.PartKind) func(*config.Authentication, access.Authenticator, *config.Listener) []users.Part {
	return func(*config.Authentication, access.Authenticator, *config.Listener) []users.Part {
		return []users.Part{{Kind: kind}}
	}
}

// certificatePart returns nothing unless a field of a certificate can name the user at this listener.
func certificatePart(l *config.Listener, kind users.PartKind, field, clientField string) []users.Part {
	if verifies := l.TLS != nil && l.TLS.ClientCert != "none"; verifies && field != "" || len(l.ProxyFrom) > 0 && field == "cn" {
		return []users.Part{{
			Kind: kind, IsRequired: verifies && l.TLS.ClientCert == "require", IsCommonName: field == "cn", IsClientID: field == clientField, IsFromProxy: !verifies,
		}}
	}
	return nil
}

func openCallback(ac *accessControl, a *config.Authentication) (access.Authenticator, error) {
	h := a.HTTP
	c := auth.CallbackConfig{
		URL: h.URL, Method: h.Method, Body: h.Fields(), Client: httpClient(&h.Client, h.InsecureHTTP, ac.env), Timeout: time.Duration(h.Timeout),
		CacheAllowed: time.Duration(h.CacheAllowed), CacheDenied: time.Duration(h.CacheDenied),
	}
	if t := h.Authorization; t != nil {
		missing := new(config.Duration)
		c.Topics = &auth.TopicsConfig{
			URL: t.URL, Method: t.Method, Body: t.Body, HeadersFile: t.Headers,
			Cache: time.Duration(*cmp.Or(t.Cache, missing)), Grace: time.Duration(*cmp.Or(t.Grace, missing)),
		}
	}
	b, err := auth.NewCallback(c)
	if err != nil {
		return nil, err
	}
	ac.closers = append(ac.closers, b.Close)
	return b, nil
}

// tokenLeeway is the default tolerance for the times in tokens. Clocks that use NTP differ by
// less.
const tokenLeeway = 5 * time.Second

// openJWT opens a verifier, and has w read its files again when they change.
func openJWT(t *config.JWT, log *slog.Logger, w *filewatch.Watcher, env *Env) (*auth.JWT, error) {
	j, err := auth.NewJWT(auth.JWTConfig{
		Log: log, FromUsername: t.From == "username", Algorithms: t.Algorithms,
		Keys: auth.KeysConfig{
			SecretFile: t.SecretFile, KeyFiles: t.KeyFiles, JWKSFile: t.JWKSFile, JWKSURL: t.JWKSURL,
			Remote: auth.RemoteConfig{Client: httpClient(&t.Client, t.InsecureHTTP, env), Refresh: time.Duration(t.Refresh), MaxAge: time.Duration(t.MaxAge)},
		},
		Issuer: t.Issuer, Audience: t.Audience, Leeway: cmp.Or(time.Duration(t.Leeway), tokenLeeway), AllowEndless: t.AllowEndless, Required: t.Required,
		UsernameClaim: t.UsernameClaim, ClientIDClaim: t.ClientIDClaim, TenantClaim: t.TenantClaim, GroupsClaim: t.GroupsClaim, ACLClaim: t.PermissionClaim,
	})
	if err != nil || len(j.Files()) == 0 {
		return j, err
	}
	if err := w.Add("keys of tokens", j.Files(), j.Load); err != nil {
		j.Close()
		return nil, fmt.Errorf("jwt: %w", err)
	}
	return j, nil
}

func httpClient(c *config.HTTPClient, isInsecure bool, env *Env) auth.HTTPConfig {
	return auth.HTTPConfig{CAFile: c.CA, CertFile: c.Cert, KeyFile: c.Key, HeadersFile: c.Headers, Insecure: isInsecure, Dial: env.dial()}
}
