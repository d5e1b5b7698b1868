package section

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

const (
	// defaultWindowV3 is what Mosquitto accepts at once. In MQTT 3 a broker cannot announce its limit.
	defaultWindowV3 = 20
	defaultWindow   = 1024
	// maxWindow is below the window of a connector's session.
	maxWindow = 4096
)

// MQTT is the section mqtt of a connector.
type MQTT struct {
	URL               string         `yaml:"url,omitempty" doc:"the other broker: mqtt://host:port, mqtts://host:port, ws://host:port/path or wss://host:port/path"`
	FallbackURLs      []string       `yaml:"fallback-urls,omitempty" doc:"more addresses, which are tried in turn when one fails; for QoS 2 they must share their sessions, as the nodes of a cluster do"`
	PreferURL         bool           `yaml:"prefer-url,omitempty" doc:"leave a fallback address when url works again"`
	Version           string         `yaml:"version,omitempty" doc:"version of MQTT: 5 (the default), 3.1.1 or 3.1"`
	ClientID          string         `yaml:"client-id,omitempty" doc:"Client Identifier at the other broker; made of the connector's name and the cluster's identifier if missing"`
	Username          string         `yaml:"username,omitempty" doc:"user at the other broker"`
	PasswordFile      string         `yaml:"password-file,omitempty" doc:"file with that user's password"`
	TLS               credential.TLS `yaml:",inline"`
	ALPN              string         `yaml:"alpn,omitempty" doc:"application protocol to ask for in the TLS handshake, such as mqtt; none if missing"`
	Out               []Rule         `yaml:"out,omitempty" doc:"the topics that go to the other broker; the first rule that matches counts"`
	In                []Rule         `yaml:"in,omitempty" doc:"the topics that come from the other broker; the first rule that matches counts"`
	StateTopic        string         `yaml:"state-topic,omitempty" doc:"topic in this cluster with a retained 1 while the bridge is connected, and otherwise 0; none if missing"`
	RemoteStateTopic  string         `yaml:"remote-state-topic,omitempty" doc:"the same at the other broker"`
	KeepAliveSeconds  int            `yaml:"keep-alive-seconds,omitempty" doc:"Keep Alive of the connection; 30 if missing"`
	MaxInFlight       int            `yaml:"max-in-flight,omitempty" doc:"maximum unfinished messages to the other broker; 1024 if missing, and 20 for MQTT 3.1.1"`
	MaxRate           int            `yaml:"max-rate,omitempty" doc:"maximum messages a second to the other broker; no limit if missing"`
	MaxPacketBytes    int            `yaml:"max-packet-bytes,omitempty" doc:"size of the largest packet that the other broker accepts, as a number of bytes; larger messages are set aside"`
	NoRetain          bool           `yaml:"no-retain,omitempty" doc:"never send the RETAIN flag, for a broker without retained messages"`
	NoBridgeBit       bool           `yaml:"no-bridge-bit,omitempty" doc:"with MQTT 3.1.1, connect as an ordinary client, for a broker that refuses Mosquitto's bridge bit"`
	CleanSession      bool           `yaml:"clean-session,omitempty" doc:"keep no session at the other broker, which then queues nothing for the bridge"`
	SessionExpiry     string         `yaml:"session-expiry,omitempty" doc:"with MQTT 5, how long the other broker keeps the session after a connection, such as 1h; for ever if missing"`
	NoRetainedRefresh bool           `yaml:"no-retained-refresh,omitempty" doc:"do not fetch the retained messages of in again after each reconnection"`

	Stored *credential.Stored `yaml:"-"` // nil unless it is defined in the cluster
}

// Rule selects the topics of one direction, and says what they are called on each side.
type Rule struct {
	Topic        string `yaml:"topic,omitempty" doc:"Topic Filter, without the prefixes"`
	QoS          *int   `yaml:"qos,omitempty" doc:"highest QoS between the brokers; 1 if missing"`
	LocalPrefix  string `yaml:"local-prefix,omitempty" doc:"what the topics begin with in this cluster"`
	RemotePrefix string `yaml:"remote-prefix,omitempty" doc:"what they begin with at the other broker"`
	WhileOffline string `yaml:"while-offline,omitempty" doc:"for out, what happens to messages while the bridge is not connected: queue (the default), drop-qos0 or drop"`
	MaxAge       string `yaml:"max-age,omitempty" doc:"for out, messages that were stored longer ago are dropped, such as 30s; no limit if missing"`
}

// The values of Rule.WhileOffline.
const (
	OfflineQueue    = "queue"
	OfflineDropQoS0 = "drop-qos0"
	OfflineDrop     = "drop"
)

// Window returns how many messages may be unfinished on a connection with a version.
func (c *MQTT) Window(v packet.Version) int {
	if v == packet.V5 {
		return cmp.Or(c.MaxInFlight, defaultWindow)
	}
	return cmp.Or(c.MaxInFlight, defaultWindowV3)
}

// Filters returns the Topic Filters of this cluster whose messages go to the other broker.
func (c *MQTT) Filters() (filters []string) {
	for _, r := range c.Out {
		if filter := r.LocalPrefix + r.Topic; !slices.Contains(filters, filter) {
			filters = append(filters, filter)
		}
	}
	return filters
}

// ParsedMQTT is a valid section mqtt.
type ParsedMQTT struct {
	Servers              []*Server
	Version              packet.Version
	SessionExpirySeconds uint32
	Out, In              Routes
}

// Server is one address of the other broker. It is immutable.
type Server struct {
	Addr      string // host:port
	UsesTLS   bool
	WebSocket bool
	Path      string // of the WebSocket
}

// Parse checks the keys, and returns what they mean. It reads no file and does not connect.
func (c MQTT) Parse() (*ParsedMQTT, error) {
	b := &ParsedMQTT{}
	for i, text := range append([]string{c.URL}, c.FallbackURLs...) {
		s, err := c.parseURL(text)
		if err != nil && i == 0 {
			return nil, fmt.Errorf("url: %w", err)
		}
		if err != nil {
			return nil, fmt.Errorf("fallback-urls: part %d: %w", i, err)
		}
		b.Servers = append(b.Servers, s)
	}
	switch cmp.Or(c.Version, "5") {
	case "5", "5.0":
		b.Version = packet.V5
	case "3.1.1", "311":
		b.Version = packet.V311
	case "3.1", "31":
		b.Version = packet.V31
	default:
		return nil, fmt.Errorf("version: %s: want 5 or 3.1.1, or 3.1 for a very old broker", value.Quoted(c.Version))
	}
	if err := c.checkValues(); err != nil {
		return nil, err
	}
	var err error
	if b.Out, err = newRoutes(c.Out, true); err != nil {
		return nil, fmt.Errorf("out: %w", err)
	}
	if b.In, err = newRoutes(c.In, false); err != nil {
		return nil, fmt.Errorf("in: %w", err)
	}
	if b.SessionExpirySeconds, err = c.parseSessionExpiry(b.Version); err != nil {
		return nil, fmt.Errorf("session-expiry: %w", err)
	}
	return b, nil
}

func (c *MQTT) parseSessionExpiry(v packet.Version) (seconds uint32, err error) {
	switch {
	case c.SessionExpiry == "" && c.CleanSession:
		return 0, nil
	case c.SessionExpiry == "":
		return math.MaxUint32, nil
	case c.CleanSession:
		return 0, errors.New("has no effect with clean-session; take one out")
	case v != packet.V5:
		return 0, errors.New("needs version 5")
	}
	d, err := parseLifetime(c.SessionExpiry)
	return uint32(min(d/time.Second, math.MaxUint32)), err
}

func parseLifetime(text string) (time.Duration, error) {
	d, err := value.Duration(text)
	if err != nil || d < time.Second {
		return 0, fmt.Errorf("%s: %w", value.Quoted(text), value.Want(err, "a duration of at least 1s, such as 30s or 5m"))
	}
	return d, nil
}

func (c *MQTT) checkValues() error {
	isText := func(s string) bool { return len(s) <= math.MaxUint16 && packet.ValidUTF8([]byte(s)) }
	switch {
	case len(c.Out)+len(c.In) == 0:
		return errors.New(`want out, in or both, as in out: [{topic: "plant/#"}]`)
	case !isText(c.ClientID) || !isText(c.Username):
		return errors.New("client-id and username: want text of at most 65535 bytes")
	case c.PasswordFile != "" && c.Username == "":
		return errors.New("password-file: needs username")
	case len(c.ALPN) > math.MaxUint8:
		return errors.New("alpn: want at most 255 bytes")
	case c.KeepAliveSeconds < 0 || c.KeepAliveSeconds > math.MaxUint16:
		return errors.New("keep-alive-seconds: want 1 to 65535")
	case c.MaxInFlight < 0 || c.MaxInFlight > maxWindow:
		return fmt.Errorf("max-in-flight: want 1 to %d", maxWindow)
	case c.MaxRate < 0:
		return errors.New("max-rate: want 1 or more")
	case c.MaxPacketBytes < 0:
		return errors.New("max-packet-bytes: want 1 or more")
	case IsReserved(c.StateTopic):
		return errors.New("state-topic: below $SYS, only $SYS/broker/connection/NAME/state is allowed")
	}
	if err := topic.ValidateName(cmp.Or(c.StateTopic, "none")); err != nil {
		return fmt.Errorf("state-topic: %w", err)
	}
	if err := topic.ValidateName(cmp.Or(c.RemoteStateTopic, "none")); err != nil {
		return fmt.Errorf("remote-state-topic: %w", err)
	}
	return c.TLS.Validate()
}

// defaultPorts has the schemes of URLs.
var defaultPorts = map[string]string{"mqtt": "1883", "mqtts": "8883", "ws": "80", "wss": "443"}

// parseURL does not quote the URL in errors, because it may have a password.
func (c *MQTT) parseURL(text string) (*Server, error) {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || defaultPorts[u.Scheme] == "" {
		return nil, errors.New("want mqtt://host:port, mqtts://host:port, ws://host:port/path or wss://host:port/path")
	}
	s := &Server{
		Addr:      net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPorts[u.Scheme])),
		WebSocket: strings.HasPrefix(u.Scheme, "ws"),
		Path:      u.EscapedPath(),
		UsesTLS:   u.Scheme == "mqtts" || u.Scheme == "wss",
	}
	switch port, _ := strconv.Atoi(cmp.Or(u.Port(), defaultPorts[u.Scheme])); {
	case port < 1 || port > math.MaxUint16:
		return nil, errors.New("want a port from 1 to 65535")
	case u.User != nil:
		return nil, errors.New("has a user; use username and password-file")
	case u.RawQuery != "" || u.Fragment != "":
		return nil, errors.New("want nothing after the path")
	case !s.WebSocket && u.Path != "" && u.Path != "/":
		return nil, errors.New("has a path, which only ws and wss have")
	case !s.UsesTLS && (c.TLS.IsSet() || c.ALPN != ""):
		return nil, fmt.Errorf("begins with %s, so ca, cert and alpn have no effect; want %[1]ss", u.Scheme)
	}
	return s, nil
}
