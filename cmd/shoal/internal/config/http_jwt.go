package config

import (
	"cmp"
	"errors"
	"maps"
	"net"
	"net/url"
	"slices"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// HTTPJWT lets the API and the console accept the tokens of a company login.
type HTTPJWT struct {
	Header        string            `yaml:"header,omitempty" doc:"header in which the proxy sends the token; Authorization if missing"`
	Algorithms    []string          `yaml:"algorithms" doc:"accepted algorithms, such as RS256"`
	JWKSURL       string            `yaml:"jwks-url,omitempty" doc:"URL of a JSON Web Key Set; https unless it is on loopback"`
	JWKSFile      string            `yaml:"jwks-file,omitempty" doc:"file with a JSON Web Key Set"`
	KeyFiles      []string          `yaml:"key-files,omitempty" doc:"PEM files with public keys"`
	SecretFile    string            `yaml:"secret-file,omitempty" doc:"file with the secret of HS256, HS384 and HS512"`
	CA            string            `yaml:"ca,omitempty" doc:"PEM file with the CAs of the server of jwks-url"`
	Issuer        string            `yaml:"issuer" doc:"required issuer (iss)"`
	Audience      string            `yaml:"audience" doc:"required audience (aud), usually the proxy's client ID"`
	UsernameClaim string            `yaml:"username-claim,omitempty" doc:"claim with the person's name for the console and the audit log, such as email; sub if missing"`
	GroupsClaim   string            `yaml:"groups-claim,omitempty" doc:"claim with the person's groups; groups if missing"`
	Roles         map[string]string `yaml:"roles" doc:"the role of each group: view, read, operate or admin. The highest applies"`
	LogoutPath    string            `yaml:"logout-path,omitempty" doc:"path at which the proxy ends a login, which may have a query; /oauth2/sign_out if missing"`
}

// Logout returns LogoutPath, or that of oauth2-proxy.
func (j *HTTPJWT) Logout() string { return cmp.Or(j.LogoutPath, "/oauth2/sign_out") }

// Verification returns the settings with which the authenticator jwt verifies these tokens.
func (j *HTTPJWT) Verification() *JWT {
	return &JWT{
		Algorithms: j.Algorithms, JWKSURL: j.JWKSURL, JWKSFile: j.JWKSFile, KeyFiles: j.KeyFiles, SecretFile: j.SecretFile, Client: HTTPClient{CA: j.CA},
		Issuer: j.Issuer, Audience: j.Audience, UsernameClaim: j.UsernameClaim, GroupsClaim: cmp.Or(j.GroupsClaim, "groups"),
	}
}

// HasPlainURL reports whether the keys would cross a network without TLS.
func (j *HTTPJWT) HasPlainURL() bool {
	u, err := url.Parse(j.JWKSURL)
	return err == nil && u.Scheme == "http" && !Loopback(net.JoinHostPort(u.Hostname(), "80"))
}

var (
	headerName = lazyregexp.New(`^[A-Za-z0-9_-]*$`)
	// localPath matches no URL of another host, which the console may not fetch.
	localPath = lazyregexp.New(`^/[A-Za-z0-9._~-][!-~]*$`)
)

// check checks all but the keys. j may be nil.
func (j *HTTPJWT) check(at position) error {
	if j == nil && at.node != nil && at.node.Tag == "!!null" { // whoever passes the proxy might be an administrator
		return at.errorf("is empty; leave the line out if it is not wanted")
	}
	if j == nil {
		return nil
	}
	var errs []error
	if j.Issuer == "" || j.Audience == "" {
		errs = append(errs, at.errorf("want both issuer and audience, so that no token for a device or another application opens the API"))
	}
	if j.HasPlainURL() {
		errs = append(errs, at.key("jwks-url").errorf("want https, because whoever can change these keys is an administrator; or copy them to jwks-file"))
	}
	if !headerName.MatchString(j.Header) {
		errs = append(errs, at.key("header").errorf("%q: want the name of a header, such as X-Forwarded-Access-Token", j.Header))
	}
	if !localPath.MatchString(j.Logout()) {
		errs = append(errs, at.key("logout-path").errorf("%q: want a path at the console's host, such as /oauth2/sign_out", j.LogoutPath))
	}
	if len(j.Roles) == 0 {
		errs = append(errs, at.key("roles").errorf("want a role for at least one group, such as {platform-team: admin}"))
	}
	for _, group := range slices.Sorted(maps.Keys(j.Roles)) {
		role := j.Roles[group]
		if err := normalizeChoice(&role, "view", "read", "operate", "admin"); err != nil {
			errs = append(errs, at.key("roles").key(group).errorf("%q: %w, as in GROUP: ROLE", role, err))
		}
		j.Roles[group] = role
	}
	return errors.Join(errs...)
}
