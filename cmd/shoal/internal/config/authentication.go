package config

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Authentication is one method of the chain. Exactly one of its fields is set. They are the list of methods: this package
// finds them by reflection, and package server has a row for each key.
type Authentication struct {
	PasswordFile string        `yaml:"password-file,omitempty" doc:"file with users and hashed passwords"`
	Certificate  *Certificate  `yaml:"certificate,omitempty" doc:"names from the client certificate"`
	JWT          *JWT          `yaml:"jwt,omitempty" doc:"JSON Web Tokens"`
	HTTP         *HTTP         `yaml:"http,omitempty" doc:"authentication by an HTTP server"`
	SCRAM        *SCRAM        `yaml:"scram,omitempty" doc:"SCRAM-SHA-256, for MQTT 5 clients"`
	Cluster      *ClusterUsers `yaml:"cluster,omitempty" doc:"the users, groups and rules that the cluster stores; write cluster: {}"`
}

// eachSet yields the key and the value of each field that is set.
func (a *Authentication) eachSet(yield func(key string, settings any) bool) {
	_, keys := fieldsByKey(reflect.TypeOf(*a))
	for i, key := range keys {
		if field := reflect.ValueOf(*a).Field(i); !field.IsZero() && !yield(key, field.Interface()) {
			return
		}
	}
}

// MethodOf returns the key of a part of the chain, such as jwt, or "" if it has none.
func MethodOf(a *Authentication) string {
	for key := range a.eachSet {
		return key
	}
	return ""
}

// Methods returns the keys of all methods.
func Methods() []string {
	_, keys := fieldsByKey(reflect.TypeFor[Authentication]())
	return keys
}

// checkedMethod is implemented by the settings of a method that has more to check than their types. check may normalize them.
type checkedMethod interface {
	check(at position, in chainPlace) error
}

var _, _, _, _, _ checkedMethod = (*ClusterUsers)(nil), (*SCRAM)(nil), (*Certificate)(nil), (*JWT)(nil), (*HTTP)(nil)

// chainPlace says where a part is in its chain, which is asked after passwordFile.
type chainPlace struct {
	part          position
	passwordFile  string
	before, after []Authentication
}

// checkAuthChain checks the parts of authentication, which are asked after passwordFile.
func checkAuthChain(at position, passwordFile string, parts []Authentication) error {
	var errs []error
	for i := range parts {
		part, set := at.item(i, fmt.Sprintf("part %d", i+1)), 0
		for key, settings := range parts[i].eachSet {
			set++
			if m, ok := settings.(checkedMethod); ok {
				errs = append(errs, m.check(part.key(key), chainPlace{part, passwordFile, parts[:i], parts[i+1:]}))
			}
		}
		if keys := Methods(); set != 1 {
			errs = append(errs, part.errorf("want exactly one of %s and %s", strings.Join(keys[:len(keys)-1], ", "), keys[len(keys)-1]))
		}
	}
	return errors.Join(errs...)
}

// ClusterUsers switches on the users, groups and rules that the cluster stores.
type ClusterUsers struct {
	Certificate string `yaml:"certificate,omitempty" doc:"field of a client certificate that names a user, who then needs no password: cn, dn, san-dns, san-email or san-uri"`
}

func (u *ClusterUsers) check(at position, _ chainPlace) error {
	if u.Certificate == "" {
		return nil
	}
	if err := normalizeChoice(&u.Certificate, "cn", "dn", "san-dns", "san-email", "san-uri"); err != nil {
		return at.key("certificate").errorf("%q: %w", u.Certificate, err)
	}
	return nil
}

// UsesClusterUsers reports whether a chain of authentication has the part cluster.
func UsesClusterUsers(chain []Authentication) bool {
	return slices.ContainsFunc(chain, func(a Authentication) bool { return a.Cluster != nil })
}

// SCRAM configures enhanced authentication with SCRAM-SHA-256. It uses only those lines of
// the password file that have hashes for it.
type SCRAM struct {
	File string `yaml:"file" doc:"password file; only hashes made with --hash scram-sha-256 count"`
}

func (s *SCRAM) check(at position, in chainPlace) error {
	var errs []error
	if slices.ContainsFunc(in.before, func(a Authentication) bool { return a.SCRAM != nil }) {
		errs = append(errs, in.part.errorf("want one scram at most"))
	}
	if s.File == "" {
		errs = append(errs, at.key("file").errorf("want a password file"))
	}
	return errors.Join(errs...)
}

// Certificate takes the user name and Client Identifier from the client's certificate
// (docs/authentication.md).
type Certificate struct {
	Username string `yaml:"username,omitempty" doc:"certificate field to use as user name: cn, dn, san-dns, san-email or san-uri"`
	ClientID string `yaml:"client-id,omitempty" doc:"certificate field to use as Client Identifier, with the same values; the client chooses it if missing"`
}

func (c *Certificate) check(at position, in chainPlace) error {
	var errs []error
	c.Username, c.ClientID = normalizeKey(c.Username), normalizeKey(c.ClientID)
	if c.ClientID != "" && in.passwordFile != "" {
		errs = append(errs, at.key("client-id").errorf("does not apply to users of password-file, which is checked first: list that file under authentication, after this entry"))
	}
	if c.Username == "" && len(in.after) == 0 {
		errs = append(errs, at.errorf("without username it checks only the Client Identifier: set username, or add an entry that identifies the user"))
	}
	return errors.Join(errs...)
}

// JWT accepts signed tokens.
type JWT struct {
	From            string            `yaml:"from,omitempty" doc:"where the client puts the token: password (the default) or username"`
	Algorithms      []string          `yaml:"algorithms" doc:"accepted algorithms, such as RS256"`
	SecretFile      string            `yaml:"secret-file,omitempty" doc:"file with the secret of HS256, HS384 and HS512"`
	KeyFiles        []string          `yaml:"key-files,omitempty" doc:"PEM files with public keys"`
	JWKSFile        string            `yaml:"jwks-file,omitempty" doc:"file with a JSON Web Key Set"`
	JWKSURL         string            `yaml:"jwks-url,omitempty" doc:"URL of a JSON Web Key Set"`
	Refresh         Duration          `yaml:"refresh,omitempty" doc:"how often the node fetches jwks-url; 5m if missing"`
	MaxAge          Duration          `yaml:"max-age,omitempty" doc:"how long the last keys are used while jwks-url fails; 24h if missing"`
	Client          HTTPClient        `yaml:",inline"`
	Issuer          string            `yaml:"issuer,omitempty" doc:"required issuer (iss)"`
	Audience        string            `yaml:"audience,omitempty" doc:"required audience (aud)"`
	Leeway          Duration          `yaml:"leeway,omitempty" doc:"allowed difference between the clocks; 5s if missing"`
	AllowEndless    bool              `yaml:"allow-endless,omitempty" doc:"accept tokens without an expiry (exp)"`
	Required        map[string]string `yaml:"required,omitempty" doc:"other claims that the token must have, with their values"`
	UsernameClaim   string            `yaml:"username-claim,omitempty" doc:"claim with the user name; sub if missing"`
	ClientIDClaim   string            `yaml:"client-id-claim,omitempty" doc:"claim with the Client Identifier"`
	TenantClaim     string            `yaml:"tenant-claim,omitempty" doc:"claim with the client's tenant; a token without it is refused"`
	GroupsClaim     string            `yaml:"groups-claim,omitempty" doc:"claim with the groups of the user, for access rules"`
	PermissionClaim string            `yaml:"acl-claim,omitempty" doc:"claim with the client's permissions"`
	InsecureHTTP    bool              `yaml:"insecure-http,omitempty" doc:"allow http:// beyond loopback for jwks-url; whoever can change that traffic can log in as any client"`
}

func (j *JWT) check(at position, _ chainPlace) error {
	if j.From != "" && normalizeChoice(&j.From, "password", "username") != nil {
		return at.key("from").errorf("%q: want password or username", j.From)
	}
	return nil
}

// HTTP asks an HTTP server whether a client may connect.
type HTTP struct {
	URL           string             `yaml:"url" doc:"URL that the node sends each login to"`
	Method        string             `yaml:"method,omitempty" doc:"post (the default), or get with the fields in the query"`
	Body          *map[string]string `yaml:"body,omitempty" doc:"fields of the request, with placeholders such as ${username}; all that is known of the client if missing, unless the URL or a header has a placeholder"`
	Timeout       Duration           `yaml:"timeout,omitempty" doc:"how long the answer may take; 5s if missing"`
	CacheAllowed  Duration           `yaml:"cache-allowed,omitempty" doc:"how long an accepted login is cached; no caching if missing"`
	CacheDenied   Duration           `yaml:"cache-denied,omitempty" doc:"how long a refused login is cached; no caching if missing"`
	Client        HTTPClient         `yaml:",inline"`
	InsecureHTTP  bool               `yaml:"insecure-http,omitempty" doc:"allow http:// beyond loopback; passwords then cross the network in clear text"`
	Authorization *Authorization     `yaml:"authorization,omitempty" doc:"a second request, by which the server decides about the topics of its clients"`
}

// Authorization asks the HTTP server whether a client may publish or subscribe.
type Authorization struct {
	URL     string            `yaml:"url" doc:"URL that the node asks about topics"`
	Method  string            `yaml:"method,omitempty" doc:"post (the default), or get with the fields in the query"`
	Body    map[string]string `yaml:"body,omitempty" doc:"fields of the request, with placeholders such as ${action} and ${topic}; clientid, username, peerhost, action, topic, qos and retain if missing, unless the URL or a header has a placeholder"`
	Headers string            `yaml:"headers-file,omitempty" doc:"file with headers for these requests; that of the logins if missing"`
	Cache   *Duration         `yaml:"cache,omitempty" doc:"how long an answer is cached for a connection; 1m if missing"`
	Grace   *Duration         `yaml:"grace,omitempty" doc:"how much longer an answer that allows is used while the server fails; 1h if missing"`
}

func (h *HTTP) check(at position, _ chainPlace) error {
	if h.Authorization == nil {
		return nil
	}
	atLeastSecond := func(key string, d *Duration) error {
		if d == nil || time.Duration(*d) >= time.Second {
			return nil
		}
		return at.key("authorization").key(key).errorf("want 1s or more")
	}
	return errors.Join(atLeastSecond("cache", h.Authorization.Cache), atLeastSecond("grace", h.Authorization.Grace))
}

// Fields returns Body, or nil. Body is a pointer so that values of HTTP can be compared.
func (h *HTTP) Fields() map[string]string {
	if h.Body == nil {
		return nil
	}
	return *h.Body
}

// HTTPClient has the TLS files and headers for requests to such a server.
type HTTPClient struct {
	CA      string `yaml:"ca,omitempty" doc:"PEM file with the CAs of the server"`
	Cert    string `yaml:"cert,omitempty" doc:"PEM file with a client certificate for the server"`
	Key     string `yaml:"key,omitempty" doc:"PEM file with its private key"`
	Headers string `yaml:"headers-file,omitempty" doc:"file with headers for each request"`
}

// AuthenticationWarnings returns what is allowed in the section authentication, but probably lets
// in more clients than was meant.
func (c *Config) AuthenticationWarnings() (warnings []string) {
	for i, a := range c.Authentication {
		if a.JWT == nil {
			continue
		}
		var missing, accepted []string
		if a.JWT.Audience == "" && a.JWT.Required["aud"] == "" {
			missing, accepted = append(missing, "audience"), append(accepted, "for any other application")
		}
		if a.JWT.Issuer == "" && a.JWT.Required["iss"] == "" {
			missing, accepted = append(missing, "issuer"), append(accepted, "by any issuer or tenant with the same keys")
		}
		if len(missing) > 0 {
			warnings = append(warnings, fmt.Sprintf("authentication: part %d: jwt: accepts tokens made %s; set %s",
				i+1, strings.Join(accepted, ", and "), strings.Join(missing, " and ")))
		}
	}
	return warnings
}
