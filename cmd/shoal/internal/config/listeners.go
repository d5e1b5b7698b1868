package config

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/broker/topic"
)

// Listener is an address at which clients connect.
type Listener struct {
	// Name is used in logs, metrics and access rules.
	Name string `yaml:"name" doc:"name in logs, metrics and access rules"`
	// Addr is host:port, or unix: followed by a path.
	Addr string `yaml:"addr" doc:"host:port, or unix: and the path of a socket"`
	// IPVersion is 4, 6, or 0 for both.
	IPVersion int `yaml:"ip-version,omitempty" doc:"4 or 6: accept only this version of IP; if missing, 0.0.0.0 and [::] accept both"`
	// Protocol is mqtt or ws.
	Protocol string `yaml:"protocol,omitempty" doc:"mqtt (the default) or ws"`
	// Path is the URL path for WebSocket. Origins are patterns for the hosts whose web pages
	// may connect; if there are none, all may.
	Path    string   `yaml:"path,omitempty" doc:"the only path of the URL that is accepted, for ws; any if missing"`
	Origins []string `yaml:"origins,omitempty" doc:"hosts whose web pages may connect, for ws, such as *.example.com; if missing all, or localhost where anonymous clients are allowed by default"`
	// Mode is the file mode of a Unix socket.
	Mode FileMode     `yaml:"mode,omitempty" doc:"file mode of a Unix socket"`
	TLS  *ListenerTLS `yaml:"tls,omitempty" doc:"TLS of the listener; none if missing"`
	// ProxyFrom lists the proxies that send PROXY headers.
	ProxyFrom []Network `yaml:"proxy-protocol-from,omitempty" doc:"addresses and ranges of proxies that send a PROXY header"`
	// AllowAnonymous is never nil after the configuration was checked.
	AllowAnonymous *bool `yaml:"allow-anonymous,omitempty" doc:"accept clients without user name, password and certificate; the key allow-anonymous if missing"`
	// If PasswordFile or Authentication is set, the pair replaces the same pair of Config. The same
	// holds for ACLFile and ACLRules.
	PasswordFile   string           `yaml:"password-file,omitempty" doc:"users of this listener, instead of the node's password-file and authentication"`
	Authentication []Authentication `yaml:"authentication,omitempty" doc:"authentication of this listener, instead of the node's password-file and authentication"`
	ACLFile        string           `yaml:"acl-file,omitempty" doc:"access rules of this listener in Mosquitto's format, instead of the node's rules"`
	ACLRules       string           `yaml:"acl-rules,omitempty" doc:"access rules of this listener in YAML, instead of the node's rules"`
	// ClientID is any, required, username, or empty for any.
	ClientID string `yaml:"client-id,omitempty" doc:"Client Identifiers: any (the default), required (refuse empty ones), or username (replace them by the authenticated user name)"`
	// Tenant is empty for a listener that serves the operator and all tenants.
	Tenant string `yaml:"tenant,omitempty" doc:"the tenant of all its clients; if missing, each client's user or login names its tenant"`
	// Limits are the limits of the listener as a whole and of each client there.
	Limits ListenerLimits `yaml:"limits,omitempty" doc:"limits of the listener"`

	where         position  // where the listener was found
	forwardedFrom []Network // Config.ForwardedFrom, if it is for WebSocket
	trustsLocal   bool      // it takes anonymous clients only because they are on this machine
}

// localOrigins are the hosts of pages that this machine serves.
var localOrigins = []string{"localhost", "localhost:*", "*.localhost", "*.localhost:*", "127.0.0.1", "127.0.0.1:*", `\[::1\]*`}

// AllowedOrigins returns Origins with its default. A browser lets any page reach loopback, so being on this machine says
// nothing about a page.
func (l *Listener) AllowedOrigins() []string {
	if len(l.Origins) == 0 && l.trustsLocal {
		return localOrigins
	}
	return l.Origins
}

// ListenerTLS has the TLS settings of a listener. Files are PEM.
type ListenerTLS struct {
	Cert     string `yaml:"cert" doc:"PEM file with the certificate and its intermediate certificates"`
	Key      string `yaml:"key" doc:"PEM file with its private key"`
	ClientCA string `yaml:"client-ca,omitempty" doc:"PEM file with the CAs that sign client certificates"`
	// ClientCert is none, request or require.
	ClientCert string `yaml:"client-cert,omitempty" doc:"client certificates: none, request or require; require if missing and client-ca is set"`
	CRL        string `yaml:"crl,omitempty" doc:"PEM file with the revocation lists of these CAs"`
	// MinVersion is 1.2 or 1.3.
	MinVersion string `yaml:"min-version,omitempty" doc:"1.2 (the default) or 1.3"`
}

// unixPath returns the path of the Unix socket, or "" for TCP.
func (l *Listener) unixPath() string {
	path, ok := strings.CutPrefix(l.Addr, "unix:")
	if !ok {
		return ""
	}
	return path
}

// Endpoint returns the network and the address for package net.
func (l *Listener) Endpoint() (network, addr string) {
	if path := l.unixPath(); path != "" {
		return "unix", path
	}
	return "tcp", l.Addr
}

// ForwardedFrom returns the HTTP proxies that may name the listener's clients.
func (l *Listener) ForwardedFrom() []Network { return l.forwardedFrom }

// IsOpen reports whether anybody can connect from another host, without credentials.
func (l *Listener) IsOpen() bool { return *l.AllowAnonymous && !l.isRestricted() }

// isRestricted reports whether the listener restricts who can connect, apart from authentication.
// Behind a proxy anybody may be able to connect.
func (l *Listener) isRestricted() bool {
	return strings.HasPrefix(l.Addr, "unix:") || Loopback(l.Addr) && len(l.ProxyFrom)+len(l.forwardedFrom) == 0 || l.TLS != nil && l.TLS.ClientCert == "require"
}

// Network is an address or a range of addresses, such as 10.0.0.0/8.
type Network struct{ netip.Prefix }

// UnmarshalYAML implements yaml.Unmarshaler.
func (n *Network) UnmarshalYAML(node *yaml.Node) (err error) {
	n.Prefix, err = parseNetwork(node.Value)
	return err
}

// MarshalYAML implements yaml.Marshaler.
func (n Network) MarshalYAML() (any, error) { return n.String(), nil }

func parseNetwork(v string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(v); err == nil && a.Zone() == "" {
		return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()), nil
	}
	p, err := netip.ParsePrefix(v)
	if err != nil || p != p.Masked() || p.Addr().Is4In6() { // no client's address would match such a range
		return p, errors.New("want an address or a range such as 10.0.0.0/8")
	}
	return p, nil
}

func parseNetworks(v string) (all []Network, err error) {
	for part := range strings.SplitSeq(v, ",") {
		p, err := parseNetwork(strings.TrimSpace(part))
		if err != nil {
			return nil, fmt.Errorf("%q: %w", part, err)
		}
		all = append(all, Network{p})
	}
	return all, nil
}

// networks makes a key whose value is a list of addresses and ranges.
func networks(name, usage string, field func(*Config) *[]Network) key {
	return key{
		name: name, usage: usage,
		parse: func(c *Config, v string) (err error) {
			*field(c), err = parseNetworks(v)
			return err
		},
		format: func(c *Config) string {
			var all []string
			for _, n := range *field(c) {
				all = append(all, n.String())
			}
			return strings.Join(all, ",")
		},
	}
}

// FileMode is a file mode that is written in octal digits.
type FileMode os.FileMode

// UnmarshalYAML implements yaml.Unmarshaler.
func (m *FileMode) UnmarshalYAML(node *yaml.Node) (err error) {
	*m, err = parseMode(node.Value)
	return err
}

// MarshalYAML implements yaml.Marshaler.
func (m FileMode) MarshalYAML() (any, error) { return m.String(), nil }

func (m FileMode) String() string { return fmt.Sprintf("0%03o", uint32(m)) }

func parseMode(v string) (FileMode, error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(v, "0o"), 8, 32)
	if err != nil || n == 0 || n > 0o777 {
		return 0, errors.New("want permissions in octal, such as 0660")
	}
	return FileMode(n), nil
}

// listenersFromKeys returns the listeners that are configured by single keys such as mqtt-addr.
func (c *draft) listenersFromKeys() (all []Listener) {
	add := func(name, addr, protocol string, t *ListenerTLS) {
		if addr == "" {
			return
		}
		l := Listener{where: position{name: c.origin[name+"-addr"].where}, Name: name, Addr: addr, Protocol: protocol, TLS: t, ProxyFrom: c.ProxyFrom}
		if protocol == "ws" {
			l.Path = c.WSPath
		}
		all = append(all, l)
	}
	add("mqtt", c.MQTTAddr, "mqtt", nil)
	add("mqtts", c.MQTTSAddr, "mqtt", c.tls())
	add("ws", c.WSAddr, "ws", nil)
	add("wss", c.WSSAddr, "ws", c.tls())
	if c.UnixSocket != "" {
		all = append(all, Listener{where: position{name: c.origin["unix-socket"].where}, Name: "unix", Addr: "unix:" + c.UnixSocket, Protocol: "mqtt", Mode: c.UnixSocketMode})
	}
	return all
}

func (c *draft) tls() *ListenerTLS { t := c.TLS; return &t }

// deriveListeners fills AllListeners and checks each listener.
func (c *draft) deriveListeners() error {
	c.AllListeners = c.listenersFromKeys()
	for i, l := range c.Listeners {
		l.where = c.section("listeners").item(i, l.Name)
		c.AllListeners = append(c.AllListeners, l)
	}
	if len(c.AllListeners) == 0 {
		return fmt.Errorf("%s: \"off\": there is no listener at all", c.origin["mqtt-addr"].where)
	}
	var errs []error
	seen := map[string]bool{}
	for i := range c.AllListeners {
		l := &c.AllListeners[i]
		if err := l.complete(); err != nil {
			errs = append(errs, err)
		}
		if l.Protocol == "ws" {
			l.forwardedFrom = c.ForwardedFrom
		}
		errs = append(errs, l.checkAccess(c.Config))
		if seen[l.Name] {
			errs = append(errs, l.where.errorf("another listener has this name"))
		}
		seen[l.Name] = true
	}
	return errors.Join(errs...)
}

var listenerName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// complete sets defaults and checks the values.
func (l *Listener) complete() error {
	if !listenerName.MatchString(l.Name) {
		return l.where.key("name").errorf("%q: want 1 to 64 letters, digits, '.', '_' or '-'", l.Name)
	}
	if strings.HasPrefix(l.Addr, "unix:") {
		if err := checkSocketPath(l.unixPath()); err != nil {
			return l.where.key("addr").errorf("%q: %w", l.Addr, err)
		}
	} else if err := checkAddress(l.Addr); err != nil {
		return l.where.key("addr").errorf("%q: %w, or unix:/path", l.Addr, err)
	}
	if err := l.checkIPVersion(); err != nil {
		return l.where.key("ip-version").errorf("%d: %w", l.IPVersion, err)
	}
	if err := topic.CheckTenant(l.Tenant); l.Tenant != "" && err != nil {
		return l.where.key("tenant").errorf("%.80q: %w", l.Tenant, err)
	}
	setDefault(&l.Protocol, "mqtt")
	if err := normalizeChoice(&l.Protocol, "mqtt", "ws"); err != nil {
		return l.where.key("protocol").errorf("%q: %w", l.Protocol, err)
	}
	if err := l.completePath(); err != nil {
		return err
	}
	if l.unixPath() != "" && len(l.ProxyFrom) > 0 {
		return l.where.key("proxy-protocol-from").errorf("the clients of a Unix socket have no addresses")
	}
	if l.TLS != nil {
		if err := l.TLS.complete(l.where); err != nil {
			return err
		}
	}
	return l.Limits.check(l.where.key("limits"))
}

func (l *Listener) checkIPVersion() error {
	at, err := netip.ParseAddrPort(l.Addr)
	switch {
	case l.IPVersion == 0:
	case l.IPVersion != 4 && l.IPVersion != 6:
		return errors.New("want 4 or 6")
	case l.unixPath() != "" || err == nil && at.Addr().Is4() != (l.IPVersion == 4):
		return fmt.Errorf("%s is not an address of this IP version", l.Addr)
	}
	return nil
}

// completePath sets and checks the values that only WebSocket listeners have.
func (l *Listener) completePath() error {
	if l.Protocol != "ws" {
		if l.Path != "" || len(l.Origins) > 0 {
			return l.where.errorf("path and origins are for protocol: ws")
		}
		return nil
	}
	if err := checkURLPath(l.Path); err != nil {
		return l.where.key("path").errorf("%q: %w", l.Path, err)
	}
	for _, o := range l.Origins {
		if _, err := filepath.Match(o, ""); o == "" || err != nil {
			return l.where.key("origins").errorf("%q: want a host, or a pattern such as *.example.com", o)
		}
	}
	return nil
}

// complete sets defaults and checks the values. where is the listener's place.
func (t *ListenerTLS) complete(where position) error {
	if t.Cert == "" || t.Key == "" {
		return where.errorf("TLS needs a certificate and its key (tls-cert and tls-key, or cert and key of tls)")
	}
	at := where.key("tls")
	for _, f := range []struct{ key, path string }{{"cert", t.Cert}, {"key", t.Key}, {"client-ca", t.ClientCA}, {"crl", t.CRL}} {
		if err := checkReadable(f.path); err != nil {
			return at.key(f.key).errorf("%w", err)
		}
	}
	if t.ClientCert == "" {
		t.ClientCert = "none"
		if t.ClientCA != "" {
			t.ClientCert = "require"
		}
	}
	setDefault(&t.MinVersion, "1.2")
	if err := normalizeChoice(&t.ClientCert, "none", "request", "require"); err != nil {
		return at.key("client-cert").errorf("%q: %w", t.ClientCert, err)
	}
	if err := normalizeChoice(&t.MinVersion, "1.2", "1.3"); err != nil {
		return at.key("min-version").errorf("%q: %w", t.MinVersion, err)
	}
	switch {
	case t.ClientCert != "none" && t.ClientCA == "":
		return where.errorf("client certificates need client-ca, the CAs that verify them")
	case t.CRL != "" && t.ClientCert == "none":
		return where.errorf("crl applies to client certificates, but the listener requests none")
	}
	return nil
}

// setDefault sets an empty string to its default.
func setDefault(v *string, fallback string) {
	if *v == "" {
		*v = fallback
	}
}

// maxSocketPathBytes is the longest path that fits into sockaddr_un.
const maxSocketPathBytes = 107

func checkSocketPath(v string) error {
	if v == "" || len(v) > maxSocketPathBytes {
		return fmt.Errorf("want a path of 1 to %d bytes", maxSocketPathBytes)
	}
	return nil
}

func checkOptionalSocketPath(v string) error {
	if v == "" {
		return nil
	}
	return checkSocketPath(v)
}

// checkURLPath checks the path of a WebSocket listener. An empty one stands for any path.
func checkURLPath(v string) error {
	if v != "" && !strings.HasPrefix(v, "/") || strings.ContainsAny(v, "?# \t") {
		return errors.New("want the path of a URL, such as /mqtt")
	}
	return nil
}

// checkAnonymous keeps users from opening a broker without authentication to a network by
// accident.
func (c *draft) checkAnonymous() error {
	s, isExplicit := c.origin["allow-anonymous"]
	if !isExplicit {
		c.AllowAnonymous = !c.Authenticates()
	}
	var errs []error
	open := false
	for i := range c.AllListeners {
		l := &c.AllListeners[i]
		if l.AllowAnonymous == nil {
			allow := c.AllowAnonymous && (isExplicit || !l.Authenticates())
			l.AllowAnonymous, l.trustsLocal = &allow, allow && !isExplicit && Loopback(l.Addr)
			if !isExplicit && allow && !l.isRestricted() {
				errs = append(errs, fmt.Errorf("%s: %q: this listener would accept anonymous clients from other hosts; bind to 127.0.0.1, configure authentication (password-file), or allow it explicitly with --allow-anonymous", l.where, l.Addr))
			}
		}
		open = open || *l.AllowAnonymous || l.Authenticates()
	}
	if !open && !c.Authenticates() && len(c.AllListeners) > 0 {
		where := c.AllListeners[0].where.key("allow-anonymous").String() // each listener refuses them itself
		if isExplicit {
			where = fmt.Sprintf("%s: %q", s.where, s.value)
		}
		errs = append(errs, fmt.Errorf("%s: nobody could connect: configure authentication (password-file) too", where))
	}
	return errors.Join(errs...)
}
