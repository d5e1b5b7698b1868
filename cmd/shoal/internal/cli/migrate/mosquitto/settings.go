package mosquitto

import (
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// apply takes a setting into the conversion.
type apply func(*conversion, *setting) error

// What to do instead of settings that have no counterpart.
const (
	insteadOfLogs     = "Shoal logs to standard error, which systemd and containers keep; it only has log-level and log-format"
	insteadOfSaving   = "not needed: what Shoal has acknowledged is on disk"
	insteadOfDatabase = "Shoal cannot read Mosquitto's database; docs/migration.md says how to move retained messages and sessions"
	insteadOfProcess  = "not needed: the service manager knows the process and its user (deploy/shoal.service)"
	insteadOfCiphers  = "the cipher suites cannot be chosen: Shoal offers those that Go considers secure. With min-version 1.3 only those of TLS 1.3 remain"
	insteadOfAliases  = "not needed: Shoal limits the memory that Topic Aliases take"
	insteadOfPrefix   = "Shoal chooses the whole Client Identifier of clients that have none"
	insteadOfEngine   = "the listener is closed, because Shoal reads private keys from PEM files only"
)

// settings has every key of Mosquitto 1.6 to 2.1 but include_dir, those of bridges and the options
// of plugins.
var settings = map[string]apply{
	// Listeners.
	"listener":                      addListener,
	"port":                          impliedAddress,
	"bind_address":                  impliedAddress,
	"bind_interface":                listenerUnless("", closing, "the listener is closed, because Shoal listens on addresses and not on interfaces. Give it the address of this one"),
	"protocol":                      ofListener(protocol),
	"socket_domain":                 ofListener(socketDomain),
	"websockets_origin":             ofListener(origin),
	"max_connections":               ofListener(maxConnections),
	"mount_point":                   ofListener(mountPoint),
	"max_qos":                       ofListener(maxQoS),
	"maximum_qos":                   ofListener(maxQoS),
	"max_topic_alias":               ofListener(maxTopicAlias),
	"max_topic_alias_broker":        unless("", note, insteadOfAliases),
	"http_dir":                      unless("", note, "Shoal serves no files: use a web server"),
	"use_username_as_clientid":      listenerFlag(func(l *listener) *bool { return &l.usernameAsID }),
	"enable_proxy_protocol":         ofListener(proxyProtocol),
	"proxy_protocol_v2_require_tls": listenerUnless("false 0", closing, "the listener is closed, because Shoal does not check whether the proxy's client has used TLS. Let the proxy accept TLS only"),
	"accept_protocol_versions":      ofListener(protocolVersions),

	// TLS of listeners.
	"certfile":                        listenerFile(func(l *listener) *string { return &l.tls.Cert }),
	"keyfile":                         listenerFile(func(l *listener) *string { return &l.tls.Key }),
	"cafile":                          listenerFile(func(l *listener) *string { return &l.tls.ClientCA }),
	"crlfile":                         listenerFile(func(l *listener) *string { return &l.tls.CRL }),
	"capath":                          listenerFile(func(l *listener) *string { return &l.caPath }),
	"require_certificate":             listenerFlag(func(l *listener) *bool { return &l.wantsCertificate }),
	"use_identity_as_username":        listenerFlag(func(l *listener) *bool { return &l.nameFromCN }),
	"use_subject_as_username":         listenerFlag(func(l *listener) *bool { return &l.nameFromDN }),
	"tls_version":                     ofListener(tlsVersion),
	"ciphers":                         listenerUnless("", note, insteadOfCiphers),
	"ciphers_tls1.3":                  listenerUnless("", note, insteadOfCiphers),
	"tls_engine":                      listenerUnless("", closing, insteadOfEngine),
	"tls_engine_kpass_sha1":           listenerUnless("", closing, insteadOfEngine),
	"tls_keyform":                     listenerUnless("pem", closing, insteadOfEngine),
	"disable_client_cert_date_checks": listenerUnless("false 0", blocker, "Shoal refuses certificates that have expired: give these clients new ones"),
	"psk_hint":                        listenerUnless("", closing, "the listener is closed, because Shoal has no pre-shared keys. Give the clients certificates or passwords (docs/security.md)"),
	"psk_file":                        unless("", note, "left out: it counts only at listeners with psk_hint"),

	// Who may connect, and do what.
	"per_listener_settings":      perListenerSettings,
	"allow_anonymous":            ofSecurity(allowAnonymous),
	"listener_allow_anonymous":   ofListener(func(c *conversion, l *listener, s *setting) error { return allowAnonymous(c, &l.security, s) }),
	"password_file":              ofSecurity(func(c *conversion, y *security, s *setting) error { return c.replaceFile(&y.passwords, s) }),
	"acl_file":                   ofSecurity(func(c *conversion, y *security, s *setting) error { return c.replaceFile(&y.rules, s) }),
	"plugin":                     ofSecurity(addPlugin),
	"auth_plugin":                ofSecurity(addPlugin),
	"global_plugin":              globalPlugin,
	"plugin_load":                loadPlugin,
	"plugin_use":                 ofListener(usePlugin),
	"allow_zero_length_clientid": allowEmptyClientID,
	"auto_id_prefix":             unless("", note, insteadOfPrefix),
	"listener_auto_id_prefix":    unless("", note, insteadOfPrefix),
	"clientid_prefixes":          unless("", closing, "all listeners are closed, because Shoal would accept every Client Identifier. Write two rules into acl-rules (docs/reference/acl.md): allow connect for clients PREFIX*, and deny connect"),
	"check_retain_source":        checkRetainSource,

	// Limits.
	"max_inflight_messages":        maxInFlight,
	"max_inflight_bytes":           unless("0 -1", note, "Shoal limits only the number of messages in flight (limits: client: max-in-flight)"),
	"max_queued_messages":          queuedMessages,
	"max_queued_bytes":             queuedBytes,
	"max_packet_size":              maxPacketSize,
	"message_size_limit":           maxPayloadSize,
	"max_keepalive":                maxKeepAlive,
	"persistent_client_expiration": sessionExpiry,
	"memory_limit":                 memoryLimit,
	"global_max_clients":           globalClients,
	"global_max_connections":       globalConnections,

	// Messages. Mosquitto gives MQTT 5 clients a copy for each subscription whatever allow_duplicate_messages says.
	"allow_duplicate_messages": unless("false 0", note, "an MQTT 3 client gets one copy of a message, even if several of its subscriptions match"),
	"queue_qos0_messages":      queueQoS0,
	"upgrade_outgoing_qos":     unless("false 0", blocker, "a message keeps the QoS that it was published with, so absent clients would miss those of QoS 0. Publish with the higher QoS"),
	"retain_available":         unless("true 1", closing, "all listeners are closed, because Shoal would accept retained messages. Write a rule into acl-rules (docs/reference/acl.md): deny publish with retain: true"),
	"sys_interval":             sysInterval,
	"enable_control_api":       unless("false 0", note, "Shoal has no $CONTROL topics: use the commands of shoal, or its HTTP API"),
	"connection":               addBridge,

	// Files and logs.
	"persistence":          persistence,
	"retained_persistence": persistence,
	"persistence_location": dataDir,
	"persistence_file":     unless("", note, insteadOfSaving),
	"autosave_interval":    unless("", note, insteadOfSaving),
	"autosave_on_changes":  unless("", note, insteadOfSaving),
	"log_type":             logType,
	"log_dest":             logDestination,
	"log_facility":         unless("", note, insteadOfLogs),
	"log_timestamp":        unless("true 1", note, insteadOfLogs),
	"log_timestamp_format": unless("", note, insteadOfLogs),
	"connection_messages":  unless("true 1", note, insteadOfLogs),
	"websockets_log_level": unless("", note, insteadOfLogs),
	"pid_file":             unless("", note, insteadOfProcess),
	"user":                 unless("", note, insteadOfProcess),

	// These tune Mosquitto's own workings.
	"auth_plugin_deny_special_chars": nothing,
	"dhparamfile":                    nothing,
	"packet_buffer_size":             nothing,
	"retain_expiry_interval":         nothing, // how often it frees messages that have expired
	"set_tcp_nodelay":                nothing,
	"websockets_headers_size":        nothing,

	// These have no effect in Mosquitto 1.6 and later.
	"ffdc_output":          nothing,
	"max_log_entries":      nothing,
	"retry_interval":       nothing,
	"store_clean_interval": nothing,
	"trace_level":          nothing,
	"trace_output":         nothing,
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

// unless is for a setting without counterpart. It says nothing if the value is one of the words in
// same: Shoal does that anyway. text says what to do, or why there is nothing to do.
func unless(same string, v severity, text string) apply {
	return func(c *conversion, s *setting) error {
		c.remarks.forget(s)
		return remarkUnless(&c.remarks, s, same, v, text)
	}
}

func remarkUnless(to *remarks, s *setting, same string, v severity, text string) error {
	_, err := s.text()
	if !s.is(same) {
		to.add(v, s, "%s", text)
	}
	return err
}

func sysInterval(c *conversion, s *setting) error {
	const most = 3600
	n, err := c.number(s, 0, 65535)
	if c.remarks.forget(s); n > most {
		c.remarks.add(note, s, "Shoal's longest interval is an hour")
	}
	c.set("sys-interval", config.Duration(time.Duration(min(n, most))*time.Second))
	return err
}

func persistence(c *conversion, s *setting) error {
	keep, err := s.truth()
	if c.remarks.forget(s); !keep {
		c.remarks.add(note, s, "Shoal always keeps sessions and retained messages on disk, in data-dir")
	}
	return err
}

// dataDir chooses the directory of Shoal's package for that of Mosquitto's. Otherwise it stays in
// Mosquitto's directory, which may be the only one on a volume.
func dataDir(c *conversion, s *setting) error {
	dir, err := c.nodeFile(s)
	own := strings.TrimRight(dir, `/\`) + "/shoal"
	if own == "/var/lib/mosquitto/shoal" {
		own = "/var/lib/shoal"
	}
	c.set("data-dir", own)
	c.report(note, s, insteadOfDatabase)
	return err
}

// logLevels has the level of Shoal for a type of messages, from all to few.
var logLevels = []struct{ level, types string }{
	{"debug", "all debug subscribe unsubscribe internal"},
	{"info", "information notice websockets"},
	{"warn", "warning"},
	{"error", "error none"},
}

func logType(c *conversion, s *setting) error {
	words, err := s.words()
	if err != nil {
		return err
	}
	rank := 1 + slices.IndexFunc(logLevels, func(l struct{ level, types string }) bool { return s.is(l.types) })
	if rank == 0 {
		return s.errorf("%q: want error, warning, notice, information, subscribe, unsubscribe, websockets, debug, none or all", words[0])
	}
	if c.logRank == 0 || rank < c.logRank || s.is("none") { // none takes back the lines above it
		c.logRank = rank
	}
	return nil
}

// logDestination adds a destination to those above it.
func logDestination(c *conversion, s *setting) error {
	return remarkUnless(&c.remarks, s, "stderr stdout", note, insteadOfLogs)
}
