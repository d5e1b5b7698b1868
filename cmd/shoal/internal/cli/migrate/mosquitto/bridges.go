package mosquitto

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// connection is a connection line with the settings below it.
type connection struct {
	*setting
	name      string
	config    section.MQTT
	addresses []string
	usesTLS   bool
	// obstacle says why it cannot be converted, if it is not empty.
	obstacle string

	notifies, notifiesLocalOnly bool
	notificationTopic           string

	roundRobin bool
	// localCleanSession is nil if it follows cleansession.
	localCleanSession *bool
	caPath            *setting // nil for none, or for that of the system
}

// systemCAPaths have the CAs that a bridge trusts if it names none.
var systemCAPaths = []string{"/etc/ssl/certs", "/etc/pki/tls/certs"}

// addBridge begins a bridge.
func addBridge(c *conversion, s *setting) error {
	c.bridge = &connection{setting: s, config: section.MQTT{Version: "3.1.1"}, notifies: true}
	words, err := s.words()
	if err != nil {
		return err
	}
	c.bridge.name = words[0]
	if target.CheckConnectorName(words[0]) != nil || slices.ContainsFunc(c.bridges, func(b *connection) bool { return b.name == words[0] }) {
		c.bridge.name = fmt.Sprint("bridge-", len(c.bridges)+1)
		c.report(note, s, "the bridge %s is called %s", words[0], c.bridge.name)
	}
	c.bridges = append(c.bridges, c.bridge)
	return nil
}

// applyToBridge takes a setting with one of bridgeKeys.
func (c *conversion) applyToBridge(b *connection, s *setting) (err error) {
	var yes bool
	switch to := &b.config; s.key {
	case "address", "addresses":
		return c.bridgeAddress(b, s)
	case "topic":
		return b.addTopic(s)
	case "remote_clientid", "clientid":
		to.ClientID, err = s.text()
	case "remote_username", "username":
		to.Username, err = s.text()
	case "remote_password", "password":
		to.PasswordFile = "/etc/shoal/" + b.name + ".password"
		c.report(blocker, s, "write the password into %s", to.PasswordFile)
	case "bridge_cafile":
		b.usesTLS = true
		to.TLS.CA, err = c.nodeFile(s)
	case "bridge_certfile":
		to.TLS.Cert, err = c.nodeFile(s)
	case "bridge_keyfile":
		to.TLS.Key, err = c.nodeFile(s)
	case "bridge_capath":
		b.usesTLS = true
		if dir, _ := s.text(); !slices.Contains(systemCAPaths, strings.TrimSuffix(dir, "/")) {
			b.caPath = s
			break
		}
		c.report(note, s, "Shoal reads no directory of CAs: the bridge trusts those in its file ca, or else those of the system")
	case "bridge_tls_use_os_certs":
		yes, err = s.truth()
		b.usesTLS = b.usesTLS || yes
	case "bridge_psk", "bridge_identity":
		b.obstacle = "Shoal has no pre-shared keys"
	case "bridge_alpn":
		to.ALPN, err = s.text()
	case "bridge_insecure":
		if yes, err = s.truth(); yes {
			c.report(blocker, s, "Shoal always verifies the other broker's name: put a subjectAltName of its certificate into url. If it has none, issue it again with one")
		}
	case "bridge_protocol_version":
		if to.Version = "3.1.1"; s.is("mqttv50") {
			to.Version = "5"
		} else if s.is("mqttv31") {
			to.Version = "3.1"
		} else if !s.is("mqttv311") {
			err = s.errorf("want mqttv31, mqttv311 or mqttv50")
		}
	case "try_private":
		yes, err = s.truth()
		to.NoBridgeBit = !yes
	case "bridge_outgoing_retain":
		yes, err = s.truth()
		to.NoRetain = !yes
	case "bridge_max_packet_size":
		to.MaxPacketBytes, err = c.limit(s, maxCount)
	case "keepalive_interval":
		to.KeepAliveSeconds, err = c.number(s, 0, math.MaxUint16)
	case "notifications":
		b.notifies, err = s.truth()
	case "notifications_local_only":
		b.notifiesLocalOnly, err = s.truth()
	case "notification_topic":
		b.notificationTopic, err = s.text()
	case "cleansession":
		to.CleanSession, err = s.truth()
	case "local_cleansession":
		yes, err = s.truth()
		b.localCleanSession = &yes
	case "bridge_session_expiry_interval":
		err = b.setSessionExpiry(s)
	case "round_robin":
		b.roundRobin, err = s.truth()
	case "bridge_bind_address":
		c.report(blocker, s, "a bridge of Shoal cannot choose its local address: give each node a route to the other broker")
	case "bridge_require_ocsp":
		if yes, err = s.truth(); yes {
			c.report(blocker, s, "a bridge of Shoal does not check OCSP, so it would accept a revoked certificate")
		}
	case "bridge_tls_version":
		if s.is("tlsv1") || s.is("tlsv1.1") {
			c.report(blocker, s, "the other broker must accept TLS 1.2 or 1.3")
		} else {
			c.report(note, s, "a bridge of Shoal speaks TLS 1.2 or 1.3")
		}
	case "local_username", "local_password":
		c.report(note, s, "access rules do not apply to a bridge of Shoal: only its topics limit it")
	case "start_type":
		if !s.is("automatic") {
			c.report(note, s, "a bridge of Shoal stays connected, unless you pause it")
		}
	default:
		c.report(note, s, "left out: a bridge of Shoal has no such setting")
	}
	return err
}

func (b *connection) setSessionExpiry(s *setting) error {
	words, err := s.words()
	if err != nil {
		return err
	}
	seconds, err := strconv.ParseUint(words[0], 10, 32)
	if err != nil {
		return s.errorf("want 0 to 4294967295 seconds")
	}
	if b.config.SessionExpiry = ""; seconds < math.MaxUint32 {
		b.config.SessionExpiry = fmt.Sprint(seconds, "s")
	}
	return nil
}

func (c *conversion) bridgeAddress(b *connection, s *setting) error {
	words, err := s.words()
	if err != nil {
		return err
	}
	if len(words) > 1 {
		c.report(note, s, "unless these brokers share their sessions, use QoS 1 in the bridge's rules")
	}
	b.addresses = nil
	for _, host := range words {
		port := strconv.Itoa(defaultPort)
		if i := strings.LastIndexByte(host, ':'); i >= 0 { // also for IPv6, as in Mosquitto
			host, port = host[:i], host[i+1:]
		}
		b.addresses = append(b.addresses, net.JoinHostPort(strings.Trim(host, "[]"), port))
	}
	return nil
}

// addTopic reads: pattern [[[out|in|both] qos] local-prefix remote-prefix].
func (b *connection) addTopic(s *setting) error {
	rest, err := s.text()
	if err != nil {
		return err
	}
	pattern := strings.Fields(rest)[0] // it may be #, so it is never a comment
	if rest[0] == '"' {
		pattern, rest, _ = strings.Cut(rest[1:], `"`)
	} else {
		rest = rest[len(pattern):]
	}
	given, _ := (&setting{value: rest}).words()
	words := []string{"out", "0", "", ""}
	for i, word := range given[:min(len(given), len(words))] {
		words[i] = strings.TrimPrefix(word, `""`)
	}
	direction := strings.ToLower(words[0])
	qos := slices.Index([]string{"0", "1", "2"}, words[1])
	if qos < 0 || direction != "out" && direction != "in" && direction != "both" {
		return s.errorf("want a pattern, then out, in or both, then the QoS 0, 1 or 2")
	}
	rule := section.Rule{Topic: pattern, QoS: &qos, LocalPrefix: words[2], RemotePrefix: words[3]}
	if direction != "in" {
		b.config.Out = append(b.config.Out, rule)
	}
	if direction != "out" {
		b.config.In = append(b.config.In, rule)
	}
	return nil
}

// convertBridges writes the section connectors.
func (c *conversion) convertBridges() {
	var list []config.Connector
	for _, b := range c.bridges {
		to, scheme := &b.config, "mqtts://"
		if !b.usesTLS {
			scheme, to.ALPN = "mqtt://", ""
		}
		for i, address := range b.addresses {
			if i == 0 {
				to.URL = scheme + address
			} else {
				to.FallbackURLs = append(to.FallbackURLs, scheme+address)
			}
		}
		to.PreferURL = len(to.FallbackURLs) > 0 && !b.roundRobin
		c.convertBridgeSessions(b)
		if b.notifies {
			to.StateTopic = cmp.Or(b.notificationTopic, "$SYS/broker/connection/"+cmp.Or(to.ClientID, b.name)+"/state")
			if !b.notifiesLocalOnly {
				to.RemoteStateTopic = to.StateTopic
			}
		}
		if _, err := to.Parse(); err != nil {
			b.obstacle = cmp.Or(b.obstacle, err.Error())
		}
		if b.obstacle != "" {
			c.report(blocker, b.setting, "the bridge %s is not converted (docs/migration.md#bridges): %s", b.name, b.obstacle)
			continue
		}
		c.convertBridgeWindow(b)
		c.reportBridgeLogin(b)
		list = append(list, config.Connector{Name: b.name, MQTT: to})
	}
	if len(list) > 0 {
		c.set("connectors", list)
	}
}

// convertBridgeSessions lets both sides queue what they queue with Mosquitto.
func (c *conversion) convertBridgeSessions(b *connection) {
	to := &b.config
	isClean := *cmp.Or(b.localCleanSession, &to.CleanSession)
	for i := range to.Out {
		switch r := &to.Out[i]; {
		case isClean, !c.queuesQoS0 && *r.QoS == 0:
			r.WhileOffline = section.OfflineDrop
		case !c.queuesQoS0:
			r.WhileOffline = section.OfflineDropQoS0
		default:
			continue
		}
		c.report(note, b.setting, "while-offline drops what Mosquitto drops while a bridge is not connected. Take it out, and these messages wait")
	}
	if to.CleanSession = to.CleanSession || to.Version == "5" && to.SessionExpiry == "0s"; to.CleanSession || to.Version != "5" {
		to.SessionExpiry = ""
	}
}

// bridgeWindow lets 3,000 messages a second cross a round trip of 300 ms.
const bridgeWindow = 1024

// convertBridgeWindow lets the bridge keep up over a distance, as Mosquitto's does. Mosquitto takes any number of QoS 1
// messages at once. Beyond its own window it drops those of QoS 2, and after a restart it repeats those that it has sent.
func (c *conversion) convertBridgeWindow(b *connection) {
	const rate = "the bridge sends 20 messages in each round trip, which are at most 400 a second at 50 ms"
	switch to := &b.config; {
	case to.Version == "5":
		if len(to.Out) > 0 {
			c.report(note, b.setting, "if the other broker is a Mosquitto with its defaults, %s. For more, raise max_inflight_messages there", rate)
		}
	case slices.ContainsFunc(slices.Concat(to.Out, to.In), func(r section.Rule) bool { return *r.QoS == 2 }):
		c.report(note, b.setting, "because a rule has QoS 2, %s. For more, raise max_inflight_messages at the other broker, and then set max-in-flight to the same number", rate)
	default:
		to.MaxInFlight = bridgeWindow
	}
}

// reportBridgeLogin names what may keep the bridge from connecting where Mosquitto's could.
func (c *conversion) reportBridgeLogin(b *connection) {
	if b.caPath != nil {
		c.report(blocker, b.caPath, "Shoal reads no directory of CAs: join them in one file, and name it in the bridge's key ca")
	}
	if b.usesTLS {
		c.report(note, b.setting, "the other broker's certificate must have its name as a subjectAltName; a Common Name is not enough. shoal config check tries it")
	}
	if b.config.ClientID == "" {
		c.report(note, b.setting, "without remote_clientid, Mosquitto connects as HOSTNAME.CONNECTION. If the other broker's rules name that, set client-id")
	}
}

// queueQoS0 takes queue_qos0_messages, which also holds for bridges.
func queueQoS0(c *conversion, s *setting) error {
	c.queuesQoS0, _ = s.truth()
	return unless("false 0", blocker, "absent clients would miss messages of QoS 0, because Shoal queues only QoS 1 and 2. Publish and subscribe with QoS 1")(c, s)
}
