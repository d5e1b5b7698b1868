package mosquitto

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/config"
)

// apply takes a setting into the conversion.
type apply func(*conversion, *setting) error

// What to do instead of settings that have no counterpart.
const (
	insteadOfLogs        = "Shoal logs to standard error, which systemd and containers keep; it only has log-level and log-format"
	insteadOfSaving      = "not needed: what Shoal has acknowledged is on disk"
	insteadOfProcess     = "not needed: the service manager knows the process and its user (deploy/shoal.service)"
	insteadOfCiphers     = "not needed: Shoal offers only cipher suites that are considered secure"
	insteadOfPlugins     = "Shoal loads no plugins; docs/SECURITY.md has its ways to authenticate clients (files, certificates, tokens, HTTP) and to limit them"
	insteadOfConnections = "limit each listener (listeners: limits: max-connections), or each user (limits: users: NAME: max-connections)"
)

// settings has every key of mosquitto.conf(5) but include_dir, those of bridges and the options
// of plugins.
var settings = map[string]apply{
	// Listeners.
	"listener":          addListener,
	"port":              impliedPort,
	"bind_address":      impliedHost,
	"bind_interface":    bindInterface,
	"protocol":          protocol,
	"socket_domain":     socketDomain,
	"websockets_origin": origin,
	"max_connections": ofListener(func(l *listener, s *setting) error {
		n, err := s.number(-1, maxCount)
		l.maxConnections = max(n, 0)
		return err
	}),
	"mount_point":                   leavesOut("Shoal has none, and the clients of this listener would get at all topics: let them use the whole topics, and write access rules"),
	"max_qos":                       limitQoS,
	"maximum_qos":                   limitQoS,
	"max_topic_alias":               maxTopicAlias,
	"max_topic_alias_broker":        instead("not needed: Shoal limits the memory that Topic Aliases take"),
	"http_dir":                      instead("let a web server have these files"),
	"use_username_as_clientid":      usernameAsClientID,
	"enable_proxy_protocol":         instead("name the proxies with proxy-protocol-from"),
	"proxy_protocol_v2_require_tls": unless("false 0", "let the proxy accept TLS only"),
	"accept_protocol_versions":      instead("every listener accepts MQTT 3.1, 3.1.1 and 5"),
	"websockets_headers_size":       instead("not needed: the limit fits all browsers"),

	// TLS of listeners.
	"certfile": file(func(l *listener) *string { return &l.tls.Cert }),
	"keyfile":  file(func(l *listener) *string { return &l.tls.Key }),
	"cafile":   file(func(l *listener) *string { return &l.tls.ClientCA }),
	"crlfile":  file(func(l *listener) *string { return &l.tls.CRL }),
	"capath":   file(func(l *listener) *string { return &l.caPath }),
	"require_certificate": ofListener(func(l *listener, s *setting) (err error) {
		l.wantsCertificate, err = s.truth()
		return err
	}),
	"use_identity_as_username":        nameFrom("cn"),
	"use_subject_as_username":         nameFrom("dn"),
	"tls_version":                     tlsVersion,
	"ciphers":                         instead(insteadOfCiphers),
	"ciphers_tls1.3":                  instead(insteadOfCiphers),
	"dhparamfile":                     instead(insteadOfCiphers),
	"tls_engine":                      instead("Shoal reads private keys from PEM files only"),
	"tls_engine_kpass_sha1":           instead("Shoal reads private keys from PEM files only"),
	"tls_keyform":                     unless("pem", "Shoal reads private keys from PEM files only"),
	"disable_client_cert_date_checks": unless("false 0", "Shoal always refuses certificates that have expired"),
	"psk_hint":                        leavesOut("Shoal has no pre-shared keys: give the clients certificates (docs/SECURITY.md)"),
	"psk_file":                        instead("Shoal has no pre-shared keys: give the clients certificates (docs/SECURITY.md)"),

	// Who may connect, and do what.
	"per_listener_settings": perListenerSettings,
	"allow_anonymous": ofSecurity(func(y *security, s *setting) error {
		allow, err := s.truth()
		y.anonymous = &allow
		return err
	}),
	"listener_allow_anonymous": ofListener(func(l *listener, s *setting) error {
		allow, err := s.truth()
		l.security.anonymous = &allow
		return err
	}),
	"password_file":                  ofSecurity(func(y *security, s *setting) error { return once(&y.passwords, s) }),
	"acl_file":                       ofSecurity(func(y *security, s *setting) error { return once(&y.rules, s) }),
	"plugin":                         usePlugin,
	"auth_plugin":                    usePlugin,
	"global_plugin":                  usePlugin,
	"plugin_load":                    usePlugin,
	"plugin_use":                     usePlugin,
	"auth_plugin_deny_special_chars": nothing,
	"allow_zero_length_clientid":     unless("true 1", "clients without a Client Identifier always get one"),
	"auto_id_prefix":                 instead("Shoal chooses the whole Client Identifier of clients that have none"),
	"listener_auto_id_prefix":        instead("Shoal chooses the whole Client Identifier of clients that have none"),
	"clientid_prefixes":              instead("write two rules into acl-rules (docs/SECURITY.md): allow connect for clients PREFIX*, and deny connect"),
	"check_retain_source":            unless("false 0", "Shoal checks the rights of a publisher only when it publishes; shoal retained delete removes what is left"),

	// Limits.
	"max_inflight_messages":        maxInFlight,
	"max_inflight_bytes":           unless("0", "Shoal limits the number only (limits: client: max-in-flight)"),
	"max_queued_messages":          maxQueuedMessages,
	"max_queued_bytes":             maxQueuedBytes,
	"max_packet_size":              maxPacketSize,
	"message_size_limit":           unless("0", "use limits: client: max-packet-bytes; it counts the whole packet, and ends the connection"),
	"max_keepalive":                maxKeepAlive,
	"persistent_client_expiration": sessionExpiry,
	"memory_limit":                 memoryLimit,
	"global_max_clients":           unless("-1", insteadOfConnections),
	"global_max_connections":       unless("-1", insteadOfConnections),

	// Messages.
	"allow_duplicate_messages": nothing, // a client gets one copy, as the standard has it
	"queue_qos0_messages":      unless("false 0", "Shoal queues messages of QoS 1 and 2 only: publish and subscribe with QoS 1"),
	"upgrade_outgoing_qos":     unless("false 0", "a message keeps the QoS that it was published with: publish with the higher one"),
	"retain_available":         unless("true 1", "deny it in acl-rules: deny publish with retain: true (docs/SECURITY.md)"),
	"retry_interval":           nothing,
	"set_tcp_nodelay":          nothing, // always
	"sys_interval":             sysInterval,
	"enable_control_api":       unless("false 0", "use the commands of shoal, or its HTTP API"),

	// Files and logs.
	"persistence":          persistence,
	"retained_persistence": persistence,
	"persistence_location": dataDir,
	"persistence_file":     instead(insteadOfSaving),
	"autosave_interval":    instead(insteadOfSaving),
	"autosave_on_changes":  instead(insteadOfSaving),
	"log_type":             logType,
	"log_dest":             unless("stderr stdout", insteadOfLogs),
	"log_facility":         instead(insteadOfLogs),
	"log_timestamp":        unless("true 1", insteadOfLogs),
	"log_timestamp_format": instead(insteadOfLogs),
	"connection_messages":  unless("true 1", insteadOfLogs),
	"websockets_log_level": instead(insteadOfLogs),
	"pid_file":             instead(insteadOfProcess),
	"user":                 instead(insteadOfProcess),
	"connection":           addBridge,
}

// bridgeKeys belong to the connection line above them.
var bridgeKeys = strings.Fields(`address addresses bridge_alpn bridge_attempt_unsubscribe bridge_bind_address bridge_cafile
	bridge_capath bridge_certfile bridge_ciphers bridge_ciphers_tls1.3 bridge_identity bridge_insecure bridge_keyfile
	bridge_max_packet_size bridge_max_topic_alias bridge_outgoing_retain bridge_protocol_version bridge_psk
	bridge_receive_maximum bridge_reload_type bridge_require_ocsp bridge_session_expiry_interval bridge_tcp_keepalive
	bridge_tcp_user_timeout bridge_tls_use_os_certs bridge_tls_version cleansession clientid idle_timeout keepalive_interval
	local_clientid local_cleansession local_password local_username notification_topic notifications notifications_local_only
	password remote_clientid remote_password remote_username restart_timeout round_robin start_type threshold topic
	try_private username`)

func nothing(*conversion, *setting) error { return nil }

// instead is for a setting without counterpart. advice says what to do, or why there is nothing
// to do.
func instead(advice string) apply {
	return func(c *conversion, s *setting) error {
		_, err := s.text()
		c.note(s, "%s", advice)
		return err
	}
}

// unless is like instead, but says nothing if the value is one of the words in same: Shoal does
// this anyway.
func unless(same, advice string) apply {
	return func(c *conversion, s *setting) error {
		words, err := s.words()
		if err == nil && !slices.Contains(strings.Fields(same), words[0]) {
			c.note(s, "%s", advice)
		}
		return err
	}
}

func limitQoS(c *conversion, s *setting) error {
	n, err := s.number(0, 2)
	if err == nil && n < 2 {
		c.note(s, "write rules with qos into acl-rules (docs/SECURITY.md)")
	}
	return err
}

// once sets a text that may be given once only.
func once(to *string, s *setting) error {
	text, err := s.text()
	if err == nil && *to != "" {
		err = s.errorf("given twice")
	}
	*to = text
	return err
}

// maxCount is the largest number that Mosquitto reads.
const maxCount = 1<<31 - 1

func maxInFlight(c *conversion, s *setting) error {
	n, err := s.number(0, 65535)
	if n == 0 {
		n = 65535 // no limit
	}
	c.limits.MaxInFlight = uint16(n)
	return err
}

// maxTopicAlias keeps a 0: it lets libraries in that cannot use Topic Aliases.
func maxTopicAlias(c *conversion, s *setting) error {
	n, err := s.number(0, 65535)
	if err == nil && n == 0 {
		c.limits.NoTopicAliases = true
	} else if err == nil {
		c.note(s, "not needed: Shoal limits the memory that Topic Aliases take")
	}
	return err
}

// maxQueued is the highest value of the key max-queued-messages.
const maxQueued = 1_000_000_000

func maxQueuedMessages(c *conversion, s *setting) error {
	n, err := s.number(0, maxCount)
	if n == 0 || n > maxQueued {
		c.note(s, "%d is the most that a session can have", maxQueued)
		n = maxQueued
	}
	setQueue(c, "max-queued-messages", n)
	return err
}

func maxQueuedBytes(c *conversion, s *setting) error {
	n, err := s.number(0, maxCount)
	if n == 0 {
		c.note(s, "there is always a limit; max-queued-bytes is 2GiB if it is missing")
		return err
	}
	setQueue(c, "max-queued-bytes", config.Size(n))
	return err
}

// setQueue sets a limit of queues, and what Mosquitto does beyond it.
func setQueue(c *conversion, key string, value any) {
	c.set(key, value)
	c.set("queue-overflow", "drop-new")
}

func maxPacketSize(c *conversion, s *setting) error {
	n, err := s.number(0, maxCount) // 0 is no limit
	c.limits.MaxPacketBytes = config.Size(min(n, maxPacketBytes))
	return err
}

// maxPacketBytes is the largest packet of MQTT.
const maxPacketBytes = 268_435_460

func maxKeepAlive(c *conversion, s *setting) error {
	n, err := s.number(0, 65535)
	c.limits.MaxKeepAlive = config.Duration(time.Duration(n) * time.Second)
	return err
}

// sessionExpiry reads durations such as 14d.
func sessionExpiry(c *conversion, s *setting) error {
	const hour, day = time.Hour, 24 * time.Hour
	units := map[byte]time.Duration{'h': hour, 'd': day, 'w': 7 * day, 'm': 30 * day, 'y': 365 * day}
	words, err := s.words()
	if err != nil {
		return err
	}
	last := len(words[0]) - 1
	n, err := strconv.Atoi(words[0][:last])
	unit := units[words[0][last]]
	if err != nil || unit == 0 || n < 1 || time.Duration(n) > math.MaxInt64/unit {
		return s.errorf("%q: want a number and h, d, w, m or y, such as 14d", words[0])
	}
	c.limits.MaxSessionExpiry = config.Duration(time.Duration(n) * unit)
	return nil
}

// leastMemory is the smallest limit that docs/sizing.md has.
const leastMemory = 512 << 20

// memoryLimit leaves out a limit that suits Mosquitto only: Shoal would refuse sessions and subscriptions with it.
func memoryLimit(c *conversion, s *setting) error {
	n, err := s.number(0, math.MaxInt)
	switch {
	case n >= leastMemory:
		c.set("memory-limit", config.Size(n))
	case n > 0:
		c.note(s, "left out, because Shoal needs more than Mosquitto: docs/sizing.md says how much. Without memory-limit it takes three quarters of the machine's memory at most")
	}
	return err
}

func sysInterval(c *conversion, s *setting) error {
	n, err := s.number(0, 3600)
	if err == nil {
		c.set("sys-interval", config.Duration(time.Duration(n)*time.Second))
	}
	return err
}

func persistence(c *conversion, s *setting) error {
	keep, err := s.truth()
	if err == nil && !keep {
		c.note(s, "Shoal always keeps sessions and retained messages on disk")
	}
	return err
}

// dataDir chooses a directory beside Mosquitto's, whose files Shoal cannot read.
func dataDir(c *conversion, s *setting) error {
	dir, err := s.text()
	if err != nil {
		return err
	}
	dir = strings.TrimRight(dir, "/")
	own := strings.Replace(dir, "mosquitto", "shoal", 1)
	if own == dir {
		own += "/shoal"
	}
	c.set("data-dir", own)
	c.note(s, "Shoal cannot read mosquitto.db; docs/migration.md says how to move retained messages and sessions")
	return nil
}

// logLevels has the level of Shoal for a type of messages, from all to few.
var logLevels = []struct{ level, types string }{
	{"debug", "all debug subscribe unsubscribe websockets internal"},
	{"info", "information notice"},
	{"warn", "warning"},
	{"error", "error none"},
}

func logType(c *conversion, s *setting) error {
	words, err := s.words()
	if err != nil {
		return err
	}
	for i, l := range logLevels {
		for _, name := range strings.Fields(l.types) {
			if name == words[0] {
				if c.logRank == 0 || i+1 < c.logRank {
					c.logRank = i + 1
				}
				return nil
			}
		}
	}
	return s.errorf("%q: want error, warning, notice, information, subscribe, unsubscribe, websockets, debug, none or all", words[0])
}

// addBridge begins a bridge. The lines below it are read over.
func addBridge(c *conversion, s *setting) error {
	_, err := s.words()
	c.bridge = s
	c.note(s, "Shoal has no bridges: let Mosquitto connect both brokers (docs/migration.md#bridges)")
	return err
}
