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
}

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
			c.report(blocker, s, "Shoal always verifies the other broker's name: put a name of its certificate into url")
		}
	case "bridge_protocol_version":
		if to.Version = "3.1.1"; s.is("mqttv50") {
			to.Version = "5"
		} else if s.is("mqttv31") {
			c.report(note, s, "the bridge speaks MQTT 3.1.1 instead of 3.1")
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
	case "cleansession", "local_cleansession":
		if yes, err = s.truth(); yes {
			c.report(note, s, "a bridge of Shoal always keeps its sessions, so messages wait while it is not connected")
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

func (c *conversion) bridgeAddress(b *connection, s *setting) error {
	words, err := s.words()
	if err != nil {
		return err
	}
	if len(words) > 1 {
		c.report(note, s, "the bridge stays with an address while that works. Unless these brokers share their sessions, use QoS 1 in its rules")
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
		if b.notifies {
			to.StateTopic = cmp.Or(b.notificationTopic, "$SYS/broker/connection/"+cmp.Or(to.ClientID, b.name)+"/state")
			if !b.notifiesLocalOnly {
				to.RemoteStateTopic = to.StateTopic
			}
		}
		if _, err := to.Parse(); err != nil {
			b.obstacle = cmp.Or(b.obstacle, obstacleOf(*to, err))
		}
		if b.obstacle != "" {
			c.report(blocker, b.setting, "the bridge %s is not converted (docs/migration.md#bridges): %s", b.name, b.obstacle)
			continue
		}
		list = append(list, config.Connector{Name: b.name, MQTT: to})
	}
	if len(list) > 0 {
		c.set("connectors", list)
	}
}

// obstacleOf explains why Parse has refused a bridge. Many files have try_private false, so that gets a remedy in
// Mosquitto's keys: the new file lacks the bridge, and has nothing to change.
func obstacleOf(refused section.MQTT, why error) string {
	refused.NoBridgeBit = false
	if _, err := refused.Parse(); err != nil {
		return why.Error()
	}
	return "with try_private false, the other broker would send back the messages of topics that go both ways. " +
		"Add bridge_protocol_version mqttv50, or take try_private out, and convert again"
}
