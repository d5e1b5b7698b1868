package mosquitto

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// defaultPort is the port of the listener without a listener line.
const defaultPort = 1883

// listener is an address at which Mosquitto listens, with the settings that belong to it.
type listener struct {
	from  *setting   // the line that opens it; nil if there is none, for the implied listener
	lines []*setting // its other lines

	host      string
	port      int // 0 for a Unix socket
	socket    string
	ipVersion int    // the version that socket_domain names; 0 for both
	protocol  string // mqtt, websockets, http_api, or "" for mqtt
	origins   []string
	proxied   bool

	tls              config.ListenerTLS // ClientCA and CRL count only with wantsCertificate
	caPath           string
	wantsCertificate bool
	nameFromCN       bool
	nameFromDN       bool

	mount          *setting // the line mount_point; nil for none
	usernameAsID   bool
	maxConnections int // 0 for no limit
	noTopicAliases bool
	security       security
	remarks        remarks
}

// opensImplied has the keys that make Mosquitto 2.0 open the implied listener, each with the values
// that do not. Mosquitto 2.1 opens it for those too; the conversion opens no more than both do.
var opensImplied = map[string]string{
	"max_connections": "-1", "max_qos": "2", "maximum_qos": "2", "protocol": "mqtt", "socket_domain": "", "mount_point": "",
	"cafile": "", "capath": "", "certfile": "", "keyfile": "", "crlfile": "", "ciphers": "", "ciphers_tls1.3": "", "psk_hint": "",
	"tls_engine": "", "tls_engine_kpass_sha1": "", "tls_keyform": "pem", "require_certificate": "false 0",
	"use_identity_as_username": "false 0", "use_subject_as_username": "false 0", "use_username_as_clientid": "false 0",
	// With per_listener_settings.
	"password_file": "", "plugin": "", "auth_plugin": "", "allow_zero_length_clientid": "true 1",
}

// listenerOf returns the listener that a setting belongs to.
func (c *conversion) listenerOf(s *setting) *listener {
	l := c.current
	l.remarks.forget(s)
	l.lines = append(l.lines, s)
	if defaults, opens := opensImplied[s.key]; opens && l.from == nil && !s.is(defaults) {
		l.from = s
	}
	if c.afterPort {
		const text = "both listeners are closed: below port or bind_address, Mosquitto 2.0 gives this to the listener line above, and 2.1 to the port. Write a listener line instead of port and bind_address"
		l.remarks.add(closing, s, text)
		c.implied.remarks.add(closing, s, text)
	}
	return l
}

// ofListener makes an apply for a setting of the current listener.
func ofListener(f func(*conversion, *listener, *setting) error) apply {
	return func(c *conversion, s *setting) error { return f(c, c.listenerOf(s), s) }
}

// listenerUnless is unless for a setting of the current listener.
func listenerUnless(same string, v severity, text string) apply {
	return ofListener(func(_ *conversion, l *listener, s *setting) error { return remarkUnless(&l.remarks, s, same, v, text) })
}

func listenerFile(field func(*listener) *string) apply {
	return ofListener(func(c *conversion, l *listener, s *setting) error { return c.replaceFile(field(l), s) })
}

func listenerFlag(field func(*listener) *bool) apply {
	return ofListener(func(_ *conversion, l *listener, s *setting) (err error) {
		*field(l), err = s.truth()
		return err
	})
}

// replaceFile sets the name of a file.
func (c *conversion) replaceFile(to *string, s *setting) (err error) {
	if *to != "" {
		c.report(note, s, "given twice; the last one counts, as in Mosquitto 2.1")
	}
	*to, err = c.nodeFile(s)
	return err
}

func addListener(c *conversion, s *setting) error {
	l := &listener{from: s}
	c.localOnly, c.current, c.afterPort = false, l, false
	c.listeners = append(c.listeners, l)
	words, err := s.words()
	if err != nil {
		return err
	}
	if l.port, err = c.number(s, 0, 65535); err != nil {
		return err
	}
	switch {
	case l.port == 0 && len(words) < 2:
		return s.errorf("port 0 is for a Unix socket: its path is missing")
	case l.port == 0:
		l.socket, err = c.nodeFile(&setting{s.file, s.line, s.key, words[1]})
	case len(words) > 1:
		l.host = printable(words[1])
	}
	return err
}

// impliedAddress takes port and bind_address.
func impliedAddress(c *conversion, s *setting) error {
	c.localOnly, c.afterPort, c.implied.from = false, c.current != &c.implied, s
	words, err := s.words()
	switch {
	case err != nil:
	case s.key == "port":
		c.implied.port, err = c.number(s, 1, 65535)
	default:
		c.implied.host = printable(words[0])
	}
	return err
}

func protocol(_ *conversion, l *listener, s *setting) error {
	words, err := s.words()
	if err != nil {
		return err
	}
	if l.protocol = words[0]; !s.is("mqtt websockets http_api") {
		return s.errorf("%q: want mqtt, websockets or http_api", words[0])
	}
	return nil
}

func socketDomain(_ *conversion, l *listener, s *setting) error {
	words, err := s.words()
	if err != nil {
		return err
	}
	if l.ipVersion = map[string]int{"ipv4": 4, "ipv6": 6}[words[0]]; l.ipVersion == 0 {
		return s.errorf("%q: want ipv4 or ipv6", words[0])
	}
	return nil
}

// origin adds an origin such as https://example.com. Mosquitto has no wildcards in them.
func origin(_ *conversion, l *listener, s *setting) error {
	words, err := s.words()
	if err == nil {
		l.origins = append(l.origins, literal.Replace(printable(words[0])))
	}
	return err
}

// literal makes a pattern match its own text only.
var literal = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`)

func maxConnections(c *conversion, l *listener, s *setting) (err error) {
	l.maxConnections, err = c.limit(s, maxCount)
	return err
}

func maxQoS(c *conversion, l *listener, s *setting) error {
	n, err := c.number(s, 0, 2)
	if err == nil && n < 2 {
		l.remarks.add(closing, s, "the listener is closed, because Shoal grants every QoS. Rules with qos in acl-rules can refuse messages (docs/reference/acl.md)")
	}
	return err
}

// maxTopicAlias keeps a 0: it lets libraries in that cannot use Topic Aliases.
func maxTopicAlias(c *conversion, l *listener, s *setting) error {
	n, err := c.number(s, 0, 65535)
	if l.noTopicAliases = n == 0; n > 0 {
		l.remarks.add(note, s, insteadOfAliases)
	}
	return err
}

func protocolVersions(_ *conversion, l *listener, s *setting) error {
	words, err := s.words()
	versions := strings.Split(strings.Join(words, ","), ",")
	if !slices.Contains(versions, "3") || !slices.Contains(versions, "4") || !slices.Contains(versions, "5") {
		l.remarks.add(closing, s, "the listener is closed, because Shoal accepts MQTT 3.1, 3.1.1 and 5 at every listener")
	}
	return err
}

func proxyProtocol(c *conversion, l *listener, s *setting) error {
	_, err := c.number(s, 1, 2)
	l.proxied = true
	l.remarks.add(note, s, "as in Mosquitto, every address may send a PROXY header; name only your proxies in proxy-protocol-from")
	return err
}

func tlsVersion(_ *conversion, l *listener, s *setting) error {
	l.tls.MinVersion = ""
	switch words, err := s.words(); {
	case err != nil:
		return err
	case s.is("tlsv1.3"):
		l.tls.MinVersion = "1.3"
	case s.is("tlsv1.1 tlsv1"):
		l.remarks.add(note, s, "Shoal accepts TLS 1.2 and 1.3 only")
	case !s.is("tlsv1.2"):
		return s.errorf("%q: want tlsv1.2 or tlsv1.3", words[0])
	}
	return nil
}

// opened returns the listeners for MQTT that Mosquitto opens.
func (c *conversion) opened() []*listener {
	if c.localOnly {
		for _, s := range c.implied.lines {
			c.report(note, s, "left out, because Mosquitto ignores it without a listener line")
		}
		c.report(note, c.whole(), "without a listener line Mosquitto 2 accepts clients of this host only, and so does Shoal. For other hosts set mqtt-addr")
		return []*listener{{from: c.whole(), host: "127.0.0.1", port: defaultPort}}
	}
	all := slices.Clone(c.listeners)
	switch from := c.implied.from; {
	case from == nil:
		for _, s := range c.implied.lines {
			c.report(note, s, "left out: it stands above the first listener line of its file, so it applies to none of the listeners")
		}
	case from.key != "port" && from.key != "bind_address":
		c.report(note, from, "this stands above the first listener line of its file, so it opens another listener, on port %d", defaultPort)
		fallthrough
	default:
		all = append(all, &c.implied)
	}
	return slices.DeleteFunc(all, func(l *listener) bool {
		if l.protocol == "http_api" {
			c.report(note, l.from, "left out, because it serves Mosquitto's HTTP API. Shoal has its own API and console at http-addr (docs/api.md)")
		}
		return l.protocol == "http_api"
	})
}

// certificateName returns the part of the client's certificate that is its user name, "" for none.
func (l *listener) certificateName() string {
	switch {
	case l.nameFromCN: // which wins if both are set
		return "cn"
	case l.nameFromDN:
		return "dn"
	}
	return ""
}

// check reports settings that do not fit together.
func (l *listener) check() error {
	switch {
	case l.remarks.closes(): // pre-shared keys, for example, give user names without certificates
	case (l.tls.Cert == "") != (l.tls.Key == ""):
		return l.from.errorf("this listener has only one of certfile and keyfile; without the other one Mosquitto listens without TLS")
	case l.certificateName() != "" && (!l.wantsCertificate || l.tls.Cert == "" && !l.proxied):
		return l.from.errorf("this listener takes user names from certificates, but asks for none: it needs certfile, keyfile and require_certificate true")
	}
	return nil
}

var hostName = lazyregexp.New(`^[A-Za-z0-9_][A-Za-z0-9._-]*$`)

// nodePorts are the default ports of Shoal's other listeners, with their keys.
var nodePorts = map[int]string{18083: "http-addr", 7946: "gossip-addr", 7947: "rpc-addr"}

// maxSocketPath is the longest path of a Unix socket.
const maxSocketPath = 107

// version returns the only version of IP that the listener accepts, 0 if that is not known or it accepts both.
func (l *listener) version() int {
	switch ip, err := netip.ParseAddr(l.host); {
	case l.socket != "":
		return 0
	case err != nil:
		return l.ipVersion
	case ip.Is4():
		return 4
	}
	return 6
}

// isEverywhere reports whether the listener has all addresses of its version of IP.
func (l *listener) isEverywhere() bool {
	ip, _ := netip.ParseAddr(l.host)
	return l.host == "" || ip.IsUnspecified()
}

// overlaps reports whether two listeners need the same address.
func (l *listener) overlaps(other *listener) bool {
	host := func(l *listener) string { return strings.Replace(l.host, "localhost", "127.0.0.1", 1) }
	switch {
	case l.port != other.port || l.socket != other.socket:
		return false
	case l.version() != 0 && other.version() != 0 && l.version() != other.version():
		return false
	}
	return l.isEverywhere() || other.isEverywhere() || host(l) == host(other)
}

// checkAddresses closes the listeners that no broker can open.
func checkAddresses(all []*listener) {
	for i, l := range all {
		_, notIP := netip.ParseAddr(l.host)
		switch {
		case l.host != "" && notIP != nil && !hostName.MatchString(l.host):
			l.remarks.add(closing, l.from, "the listener is closed, because %q is neither an IP address nor a host name", l.host)
		case l.socket == "" && l.ipVersion != 0 && l.ipVersion != l.version():
			l.remarks.add(closing, l.from, "the listener is closed, because %s is not an address of its socket_domain", l.host)
		case len(l.socket) > maxSocketPath:
			l.remarks.add(closing, l.from, "the listener is closed, because the path of a Unix socket has %d bytes at most", maxSocketPath)
		case l.socket != "" && l.proxied:
			l.remarks.add(closing, l.from, "the listener is closed, because Shoal reads no PROXY headers from a Unix socket")
		case nodePorts[l.port] != "":
			l.remarks.add(closing, l.from, "the listener is closed, because Shoal uses port %d itself: give %s another one", l.port, nodePorts[l.port])
		}
		if j := slices.IndexFunc(all[:i], l.overlaps); j >= 0 {
			for _, each := range []*listener{all[j], l} {
				each.remarks.add(closing, each.from, "both listeners are closed, because they have the same address; Mosquitto does not start with them either. Settings of a listener belong below its listener line")
			}
		}
	}
}
