package mosquitto

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"go.yaml.in/yaml/v3"
)

const (
	open    = "listener 1\nallow_anonymous true\n"
	withTLS = "certfile /crt\nkeyfile /key\ncafile /ca\nrequire_certificate true\n"
)

func decoded(t *testing.T, text []byte) (keys map[string]any) {
	t.Helper()
	if err := yaml.Unmarshal(text, &keys); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return keys
}

// TestMeaning: these files have no blocker, and the result has these keys. A null means that a key is missing.
// A listener that wants a certificate and a password still wants both.
func TestMeaning(t *testing.T) {
	const packets = "max-packet-bytes: '2000000'"
	for text, want := range map[string]string{
		// Limits hold for clean sessions too, and 0 and -1 are no limit.
		open:                              "{mqtt-addr: ':1', allow-anonymous: true, queue-overflow: null, limits: {client: {" + packets + "}}}",
		open + "max_queued_messages 5000": "{queue-overflow: null, limits: {client: {" + packets + ", max-queued-messages: 5000}}}",
		open + "max_queued_messages 0\nmax_queued_bytes 1024":    "{limits: {client: {" + packets + ", max-queued-bytes: 1KiB}}}",
		open + "max_queued_bytes 1024\nmax_queued_bytes -1":      "{queue-overflow: null, limits: {client: {" + packets + "}}}",
		open + "max_inflight_messages -1\nmax_packet_size 0":     "{limits: {client: {max-packet-bytes: '268435460', max-in-flight: 65535}}}",
		open + "message_size_limit 4194304":                      "{limits: {client: {max-packet-bytes: 4224KiB, max-payload-bytes: 4MiB}}}",
		open + "max_packet_size 0x400\nmessage_size_limit 0":     "{limits: {client: {max-packet-bytes: 1KiB}}}",
		open + "persistent_client_expiration 90s":                "{limits: {client: {" + packets + ", max-session-expiry: 1m30s}}}",
		open + "persistent_client_expiration 1m":                 "{limits: {client: {" + packets + ", max-session-expiry: 720h0m0s}}}",
		open + "max_connections -5\nglobal_max_connections 0":    "{listeners: null}",
		open + "global_max_connections 7":                        "{listeners: [{name: mqtt-1, addr: ':1', limits: {max-connections: 7}}]}",
		open + "sys_interval 65535\nlog_type all\nlog_type none": "{sys-interval: 1h0m0s, log-level: error}",
		open + "persistence_location /mosquitto/data/":           "{data-dir: /mosquitto/data/shoal}",

		// Addresses.
		"":                                     "{mqtt-addr: '127.0.0.1:1883', allow-anonymous: null}",
		"max_connections -1\n" + open:          "{mqtt-addr: ':1', listeners: null}",
		"protocol websockets\n" + open:         "{mqtt-addr: ':1', ws-addr: ':1883'}",
		open + "socket_domain ipv6":            "{listeners: [{name: mqtt-1, addr: ':1', ip-version: 6}]}",
		open + "listener 2\nprotocol http_api": "{mqtt-addr: ':1', listeners: null}",
		open + "enable_proxy_protocol 2":       "{listeners: [{name: mqtt-1, addr: ':1', proxy-protocol-from: [0.0.0.0/0, '::/0']}]}",
		"listener 1 127.0.0.1\nlistener 1 ::\nallow_anonymous true": "{listeners: [{name: mqtt-1, addr: '127.0.0.1:1', ip-version: 4}, {name: mqtt-1-2, addr: '[::]:1', ip-version: 6}]}",
		"listener 0 /s\nprotocol websockets\nallow_anonymous true":  "{unix-socket: null, listeners: [{name: unix, addr: 'unix:/s', protocol: ws}]}",
		open + "protocol websockets\nwebsockets_origin https://*.a": `{listeners: [{name: ws-1, addr: ':1', protocol: ws, origins: ['https://\*.a']}]}`,

		// Users and rules.
		"listener 1\npassword_file /a\npassword_file /my files/b # ours\n":    "{password-file: /my files/b, allow-anonymous: false}",
		open + "listener 2\nlistener_allow_anonymous false\npassword_file /p": "{allow-anonymous: false, password-file: /p, listeners: [{name: mqtt-1, addr: ':1', allow-anonymous: true}, {name: mqtt-2, addr: ':2'}]}",
		"per_listener_settings true\n" + open + "listener 2\npassword_file /p\nacl_file /r": `{allow-anonymous: false, password-file: null, acl-file: null, listeners: [
			{name: mqtt-1, addr: ':1', allow-anonymous: true}, {name: mqtt-2, addr: ':2', password-file: /p, acl-file: /r}]}`,
		"per_listener_settings true\nallow_anonymous true\nlistener 1\npassword_file /p": "{mqtt-addr: ':1', allow-anonymous: false}",
		"password_file /p\nlistener 1\n" + withTLS + "listener 2\n" + withTLS + "use_subject_as_username true\nuse_username_as_clientid true": `{password-file: null, authentication: null, listeners: [
			{name: mqtts-1, addr: ':1', tls: &t {cert: /crt, key: /key, client-ca: /ca, client-cert: require}, password-file: /p},
			{name: mqtts-2, addr: ':2', tls: *t, authentication: [{certificate: {username: dn}}], client-id: username}]}`,
		open + "allow_zero_length_clientid false": "{listeners: [{name: mqtt-1, addr: ':1', client-id: required}]}",

		// The plugins of Mosquitto 2.1.
		"global_plugin C:\\Program Files\\mosquitto_password_file.dll\nplugin_opt_password_file C:\\p\nlistener 1\npassword_file /never": `{password-file: 'C:\p'}`,
		"plugin_load r /l/mosquitto_acl_file.so\nplugin_load x /l/unused.so\npassword_file /p\nlistener 1\nplugin_use r\nplugin_opt_acl_file /r\nlistener 2": `{acl-file: null, listeners: [
			{name: mqtt-1, addr: ':1', acl-file: /r}, {name: mqtt-2, addr: ':2'}]}`,
		open + "plugin /l/mosquitto_persist_sqlite.so\nplugin_opt_sync full": "{mqtt-addr: ':1'}",

		// Defaults, and lines that later ones take back.
		open + "retain_available false\nretain_available true\nmax_qos 1\nmax_qos 2\naccept_protocol_versions 3, 4,5\ncheck_retain_source true": "{mqtt-addr: ':1'}",
	} {
		r := convert(t, text)
		got := decoded(t, r.YAML)
		for key, value := range decoded(t, []byte(want)) {
			if !reflect.DeepEqual(got[key], value) {
				t.Errorf("%q: %s is %v, want %v", text, key, got[key], value)
			}
		}
		if _, err := load(t, r.YAML); err != nil || len(r.Blockers) > 0 {
			t.Errorf("%q: %v, blockers %q", text, err, r.Blockers)
		}
	}
}

// TestBlockers: what restricts and is not converted is the first blocker, and only these listeners open.
func TestBlockers(t *testing.T) {
	const two = "allow_anonymous true\nlistener 1\nlistener 2\n"
	for _, c := range []struct{ text, blocker, ports string }{
		{two + "plugin /l/go-auth.so", ":4: plugin: ", ""},
		{two + "auth_plugin /l/mosquitto_dynamic_security.so\npassword_file /p", ":4: auth_plugin: ", ""},
		{two + "plugin /l/mosquitto_acl_file.so", "plugin_opt_acl_file is missing", ""},
		{two + "plugin_load a /l/a.so\nplugin_use a", ":4: plugin_load: ", "1"},
		{"plugin_load a /l/a.so\nplugin_use a\n" + two, ":1: plugin_load: ", ""},
		{"per_listener_settings true\n" + open + "listener 2\nallow_anonymous true\nplugin /l/a.so", ":6: plugin: ", "1"},
		{"per_listener_settings true\nglobal_plugin /l/a.so\n" + open, ":2: global_plugin: ", ""},
		{"plugin /l/a.so", ":1: plugin: ", ""},
		{two + "connection a\naddress b\ntopic # both\nmount_point a/", ":7: mount_point: ", "1 2"},
		{two + "mount_point a", "no final slash", "1"},
		{two + "mount_point $a/", "cannot be the mountpoint", "1"},
		{two + "mount_point a/\nlistener 3\nmount_point a/b/", "cannot overlap", "1"},
		{two + "mount_point a/\npassword_file /p\nacl_file /r", "do not begin with a/", "1"},
		{two + "mount_point a/b/\nlistener 3\nmount_point a/b/", ":4,6: mount_point: its clients are refused until you run: shoal tenant add a-b --mountpoint a/b/", "1 2 3"},
		{two + "psk_hint a\nuse_identity_as_username true", ":4: psk_hint: ", "1"},
		{two + "bind_interface eth0", ":4: bind_interface: ", "1"},
		{two + "max_qos 1", ":4: max_qos: ", "1"},
		{two + "accept_protocol_versions 4,5", ":4: accept_protocol_versions: ", "1"},
		{two + "use_username_as_clientid true", "use_username_as_clientid needs", "1"},
		{two + "require_certificate true", "it has no TLS", "1"},
		{two + "certfile /c\nkeyfile /k\ncapath /d\nrequire_certificate true", "no cafile", "1"},
		{two + "enable_proxy_protocol 2\nrequire_certificate true\nuse_identity_as_username true", "the proxy has seen a certificate", "1"},
		{two + "enable_proxy_protocol 2\nproxy_protocol_v2_require_tls true", ":5: proxy_protocol_v2_require_tls: ", "1"},
		{two + "port 3\n" + withTLS, "Mosquitto 2.0 gives this", "1"},
		{two + "listener 2 127.0.0.1", ":3,4: listener: ", "1"},
		{"max_connections 9\nlistener 1883\n" + open, "the same address", "1"},
		{two + "listener 3 0.0.0.0:3", "neither an IP address nor", "1 2"},
		{two + "listener 18083", "give http-addr another one", "1 2"},
		{two + "clientid_prefixes a-", ":4: clientid_prefixes: ", ""},
		{two + "retain_available false", ":4: retain_available: ", ""},
		{two + "global_max_clients 9", ":4: global_max_clients: ", ""},
		{two + "global_max_connections 9", ":4: global_max_connections: ", ""},
		{two + "password_file /p\nacl_file /r\ncheck_retain_source true", ":6: check_retain_source: ", ""},
		{"listener 1", "nobody can connect", ""},
		{"allow_anonymous false", "nobody can connect", ""},
		// These let nobody do more.
		{two + "connection a\naddress b\ntopic # both\nbridge_psk 00", ":4: connection: ", "1 2"},
		{two + "queue_qos0_messages true", ":4: queue_qos0_messages: ", "1 2"},
		{two + "acl_file /absent", "trusts every user name", "1 2"},
	} {
		r := convert(t, c.text)
		if len(r.Blockers) == 0 || !strings.Contains(r.Blockers[0], c.blocker) {
			t.Errorf("%q: blockers %q, want %q", c.text, r.Blockers, c.blocker)
		}
		if lines := strings.Split(string(r.YAML), "\n"); !strings.HasPrefix(lines[2], "# BLOCKERS") {
			t.Errorf("%q: the file does not begin with them:\n%s", c.text, r.YAML)
		}
		var ports []string
		if loaded, err := load(t, r.YAML); err == nil {
			for _, l := range loaded.AllListeners {
				ports = append(ports, strings.TrimPrefix(l.Addr, ":"))
			}
		}
		if got := strings.Join(ports, " "); got != c.ports {
			t.Errorf("%q: a node opens %q, want %q", c.text, got, c.ports)
		}
		if bytes.Contains(r.YAML, []byte("# CLOSED")) && decoded(t, r.YAML)["allow-anonymous"] != false {
			t.Errorf("%q: --mqtt-addr would let everybody in", c.text)
		}
	}
}

// TestClosedListenersOpen: without the comment signs, a closed listener is there with its users.
func TestClosedListenersOpen(t *testing.T) {
	const first = "per_listener_settings true\nlistener 1\npassword_file /a\nmax_qos 1\n"
	for text, want := range map[string]int{first: 1, first + "listener 2\npassword_file /b\n": 2} {
		before, after, _ := strings.Cut(string(convert(t, text).YAML), "a listener:\n")
		closed, _, _ := strings.Cut(after, "\n\n")
		c, err := load(t, []byte(before+"\n"+regexp.MustCompile(`(?m)^# `).ReplaceAllString(closed, "")))
		if err != nil || len(c.AllListeners) != want {
			t.Fatalf("%q: %v\n%s", text, err, closed)
		}
		if l := c.AllListeners[want-1]; l.Addr != ":1" || *l.AllowAnonymous || !l.Authenticates() && !c.Authenticates() {
			t.Errorf("%q: %+v", text, l)
		}
	}
}

// TestRulesWithoutUsers: rules that name no user need no password file.
func TestRulesWithoutUsers(t *testing.T) {
	file := filepath.Join(t.TempDir(), "acl")
	for rules, blockers := range map[string]int{"topic read a\npattern write b/%c\n": 0, "user ann\ntopic a\n": 1, "pattern a/%u\n": 1} {
		if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
			t.Fatal(err)
		}
		if r := convert(t, open+"acl_file "+file); len(r.Blockers) != blockers {
			t.Errorf("%q: blockers %q", rules, r.Blockers)
		}
	}
}

// TestIncludedFiles: each file begins without a listener, and the main file goes on with its own.
func TestIncludedFiles(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "d"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"m.conf":   open + "include_dir d\nprotocol websockets\n",
		"d/a.conf": "\ufefflistener 2\r\ninclude_dir d\r\n",
		"d/b.conf": "max_topic_alias 0\n",
		"d/.conf":  "not read", "d/c.conf.bak": "not read",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r, err := Convert(filepath.Join(dir, "m.conf"))
	if err != nil {
		t.Fatal(err)
	}
	if got := decoded(t, r.YAML); got["ws-addr"] != ":1" || got["mqtt-addr"] != ":2" || !strings.Contains(strings.Join(r.Notes, "\n"), "b.conf:1: max_topic_alias: left out") {
		t.Errorf("%s", r.YAML)
	}
}

// TestHoweverSaved: the result is that of the clean file.
func TestHoweverSaved(t *testing.T) {
	const clean = "# Gerate\nlistener 1 127.0.0.1\npassword_file /my files/p\nmax_qos 1\n"
	wide := []byte{0xFF, 0xFE}
	for _, u := range utf16.Encode([]rune(clean)) {
		wide = append(wide, byte(u), byte(u>>8))
	}
	want := convert(t, clean).YAML
	for _, text := range []string{
		"\ufeff" + clean, string(wide), strings.ReplaceAll(clean, "\n", "\r\n"), strings.ReplaceAll(clean, "\n", "\r"),
		strings.Replace(clean, "Gerate", "Ger\xe4te", 1), strings.ReplaceAll(clean, "\n", " \t\n  "),
		strings.NewReplacer(" 1", "\t1", "file /", "file\u00a0/").Replace(clean), strings.ReplaceAll(clean, "1\n", "1 # comment\n"),
	} {
		if got := convert(t, text).YAML; !bytes.Equal(got, want) {
			t.Errorf("%q became\n%s\nwant\n%s", text, got, want)
		}
	}
}

// FuzzConvert: a node accepts every result without blockers, and no text of the file gets out of a comment.
func FuzzConvert(f *testing.F) {
	seeds, _ := filepath.Glob("testdata/*.conf")
	for _, name := range seeds {
		text, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(string(text))
	}
	f.Add(open + "listener 1 ::1\nsocket_domain ipv6\nport 2\nenable_proxy_protocol 1\nglobal_max_connections 3\nmessage_size_limit 5\n")
	f.Add(open + "plugin a\u2028mqtt-addr: :1\x1b.so\nconnection \u0085a: b\n")
	f.Fuzz(func(t *testing.T, text string) {
		c := newConversion("m.conf")
		for _, s := range parse("m.conf", strings.ReplaceAll(text, "/", "_")) { // so that it names no file of this machine
			if err := c.apply(s); err != nil {
				c.fail(err)
			}
		}
		r, err := c.finish()
		if err != nil {
			return
		}
		for _, line := range slices.Concat(r.Blockers, r.Notes, strings.Split(string(r.YAML), "\n")) {
			if printable(line) != line {
				t.Fatalf("%q", line)
			}
		}
		if _, err := load(t, r.YAML); err != nil && len(r.Blockers) == 0 {
			t.Fatalf("%v\n%s", err, r.YAML)
		}
	})
}

func TestEachMountPointIsOneTenant(t *testing.T) {
	r := convert(t, "allow_anonymous true\nlistener 1\nmount_point a/b/\nlistener 2\nmount_point a-b/\nlistener 3\nmount_point a/b/")
	want := "listeners: [{name: mqtt-1, addr: ':1', tenant: a-b}, {name: mqtt-2, addr: ':2', tenant: a-b-2}, {name: mqtt-3, addr: ':3', tenant: a-b}]"
	if !reflect.DeepEqual(decoded(t, r.YAML)["listeners"], decoded(t, []byte(want))["listeners"]) {
		t.Errorf("want %s in\n%s", want, r.YAML)
	}
}
