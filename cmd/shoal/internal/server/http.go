package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// httpListener is the HTTP listener of the node, with its current tokens and certificate.
// Listener is nil if HTTP is off.
type httpListener struct {
	net.Listener
	tokens atomic.Pointer[[]api.Token]
	cert   atomic.Pointer[tls.Certificate]
	jwt    *auth.JWT // nil without http-jwt; set before the listener serves
}

// apiConfig returns the access settings of the HTTP API. Its Tokens function works only after open
// has returned.
func (s *httpListener) apiConfig(c *config.Config, log *slog.Logger) api.Config {
	a := api.Config{ProtectMetrics: c.HTTPProtectMetrics, AllowProxied: c.HTTPAllowProxied, Proxies: prefixes(c.ForwardedFrom), Log: log}
	if c.HTTPTokenFile != "" {
		a.Tokens = func() []api.Token { return *s.tokens.Load() }
	}
	if j := c.HTTPJWT; j != nil {
		a.JWT = &api.JWTLogin{Header: j.Header, Roles: j.Roles, LogoutPath: j.Logout(), Verify: func(ctx context.Context, token string) (*access.Identity, error) {
			return s.jwt.Authenticate(ctx, &access.Credentials{HasPassword: true, Password: []byte(token)})
		}}
	}
	if c.HTTPAuditFile != "" {
		a.Audit = slog.New(slog.NewJSONHandler(cli.JSONWriter(auditFile{c.HTTPAuditFile, log}), nil)).With("node", c.NodeID)
	}
	return a
}

// auditFile appends lines to a file. It opens the file for each line, because lines are rare and
// the file may have been moved away. A line that cannot be written is reported in log.
type auditFile struct {
	path string
	log  *slog.Logger
}

func (f auditFile) Write(line []byte) (int, error) {
	err := f.append(line)
	if err != nil {
		f.log.Error("cannot write this request to the audit log", "error", err, "line", string(line))
		return 0, err
	}
	return len(line), nil
}

func (f auditFile) append(line []byte) error {
	file, err := os.OpenFile(f.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(line)
	return errors.Join(err, file.Close())
}

// open reads the tokens and the certificate, watches their files for changes, and opens the
// listener.
func (s *httpListener) open(c *config.Config, log *slog.Logger, w *filewatch.Watcher, env *Env) (err error) {
	if c.HTTPAuditFile != "" {
		if err := (auditFile{path: c.HTTPAuditFile}).append(nil); err != nil {
			return fmt.Errorf("open the audit log (http-audit-file): %w", err)
		}
	}
	if err := s.readFiles(c, log, w, env); err != nil {
		return err
	}
	if s.Listener, err = env.listen(c.HTTPAddr); err != nil || c.HTTPTLSCert == "" {
		return err
	}
	s.Listener = tls.NewListener(s.Listener, &tls.Config{
		MinVersion:     tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.cert.Load(), nil },
	})
	return nil
}

// readFiles reads the tokens and the certificate, and has w read them again when they change.
func (s *httpListener) readFiles(c *config.Config, log *slog.Logger, w *filewatch.Watcher, env *Env) error {
	var tokensErr, certErr error
	if c.HTTPTokenFile != "" {
		tokensErr = w.Add("tokens of the HTTP API", []string{c.HTTPTokenFile}, func() error {
			tokens, err := api.ReadTokens(c.HTTPTokenFile)
			if err == nil {
				s.tokens.Store(&tokens)
			}
			return err
		})
	}
	if c.HTTPTLSCert != "" && c.HTTPTLSKey != "" {
		certErr = w.Add("TLS of the HTTP listener", []string{c.HTTPTLSCert, c.HTTPTLSKey}, func() error {
			cert, err := filewatch.ReadKeyPair(c.HTTPTLSCert, c.HTTPTLSKey)
			if err == nil {
				s.cert.Store(&cert)
			}
			return err
		})
	}
	return errors.Join(tokensErr, certErr, s.openJWT(c.HTTPJWT, log, w, env))
}

// openJWT prepares the verification of a company login's tokens. j may be nil.
func (s *httpListener) openJWT(j *config.HTTPJWT, log *slog.Logger, w *filewatch.Watcher, env *Env) (err error) {
	if j == nil || j.HasPlainURL() { // config reports that, and offers no insecure-http
		return nil
	}
	if s.jwt, err = openJWT(j.Verification(), log, w, env); err != nil {
		return fmt.Errorf("http-%w", err) // it begins with "jwt: "
	}
	return nil
}

// failures says whether the keys of http-jwt cannot be fetched.
func (s *httpListener) failures() (list []auth.Failure) {
	if s.jwt != nil {
		list = s.jwt.Failures()
	}
	for i := range list {
		list[i].Purpose = health.APIKeys
	}
	return list
}

// closeJWT stops fetching keys.
func (s *httpListener) closeJWT() {
	if s.jwt != nil {
		s.jwt.Close()
	}
}

// addr returns the listener's address, or nil if there is no listener.
func (s *httpListener) addr() net.Addr {
	if s.Listener == nil {
		return nil
	}
	return s.Addr()
}
