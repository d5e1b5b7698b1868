//test:package serial
//test:package slow

package mosquitto

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

var update = flag.Bool("update", false, "write the converted files in testdata")

// files are the configurations in testdata, in forms that people have, with the number of their
// blockers and why a node does not start with the result before somebody decides.
var files = map[string]struct {
	blockers int
	problem  string
}{
	"bridge":      {blockers: 2},
	"debian":      {},
	"devices":     {blockers: 1},
	"docker":      {},
	"dynamic":     {},
	"letsencrypt": {},
	"local":       {},
	"old":         {2, noListener},
	"plugins":     {},
	"rooms":       {},
	"tenants":     {blockers: 2},
}

const noListener = "there is no listener at all"

// TestFiles converts each file to the one beside it, and lets Shoal load that.
func TestFiles(t *testing.T) {
	t.Chdir("testdata")
	all, err := filepath.Glob("*.conf")
	if err != nil || len(all) != len(files) {
		t.Fatalf("%d files, %v", len(all), err)
	}
	for name, file := range files {
		r, err := Convert(name + ".conf")
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if *update {
			if err := os.WriteFile(name+".yaml", r.YAML, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(name + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		if string(want) != string(r.YAML) {
			t.Errorf("%s.conf became\n%s\nwant\n%s", name, r.YAML, want)
		}
		said := strings.Join(strings.Fields(strings.ReplaceAll(string(want), "\n#", "")), " ")
		if len(r.Blockers) != file.blockers {
			t.Errorf("%s.conf has the blockers %q, want %d", name, r.Blockers, file.blockers)
		}
		for _, note := range slices.Concat(r.Blockers, r.Notes) {
			if !strings.Contains(said, note) {
				t.Errorf("%s.yaml does not say %s", name, note)
			}
		}
		problem := file.problem
		if _, err := load(t, r.YAML); problem == "" && err != nil || problem != "" && (err == nil || !strings.Contains(err.Error(), problem)) {
			t.Errorf("%s.yaml: %v, want %q", name, err, problem)
		}
	}
}

// load reads a configuration as a node does. An empty file stands in for those that it names.
func load(t testing.TB, text []byte) (*config.Config, error) {
	t.Helper()
	dir := t.TempDir()
	var doc yaml.Node
	if err := yaml.Unmarshal(text, &doc); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	var replace func(*yaml.Node)
	replace = func(n *yaml.Node) {
		for i, child := range n.Content {
			switch key := n.Content[max(i-1, 0)].Value; {
			case n.Kind != yaml.MappingNode || i%2 == 0:
			case key == "data-dir":
				child.SetString(filepath.Join(dir, "data"))
			case fileKey.MatchString(key):
				child.SetString(filepath.Join(dir, "empty"))
			}
			replace(child)
		}
	}
	replace(&doc)
	text, err := yaml.Marshal(&doc)
	file := filepath.Join(dir, "shoal.yaml")
	if err := errors.Join(err, os.WriteFile(file, text, 0o600), os.WriteFile(filepath.Join(dir, "empty"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	fs := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.AddFlags(fs)
	if err := fs.Parse([]string{"--node-id=a", "--config=" + file}); err != nil {
		t.Fatal(err)
	}
	return config.Load(fs, nil)
}

var fileKey = regexp.MustCompile(`^(tls-)?(cert|key|client-ca|crl)$|-file$`)

// convert converts a text as the file m.conf, in a directory of its own.
func convert(t *testing.T, text string) *Result {
	t.Helper()
	t.Chdir(t.TempDir())
	if err := os.WriteFile("m.conf", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := Convert("m.conf")
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return r
}

// TestWrongLines: each error has the file, the line and the key.
func TestWrongLines(t *testing.T) {
	t.Chdir(t.TempDir())
	for text, want := range map[string]string{
		"listener 1883\nallow_anonymus true":              `m.conf:2: unknown key "allow_anonymus"; the nearest known one is "allow_anonymous"`,
		"listener 1883\n\n# comment\nallow_anonymous yes": `m.conf:4: allow_anonymous: "yes": want true or false`,
		"listener mqtt":                       `m.conf:1: listener: "mqtt": want a whole number from 0 to 65535`,
		"listener":                            `m.conf:1: listener: has no value`,
		"listener 65536":                      `m.conf:1: listener: "65536": want a whole number from 0 to 65535`,
		"listener 0":                          `m.conf:1: listener: port 0 is for a Unix socket: its path is missing`,
		"listener 1 # comment\nprotocol http": `m.conf:2: protocol: "http": want mqtt, websockets or http_api`,
		"password_file":                       `m.conf:1: password_file: has no value`,
		"address example.com":                 `m.conf:1: address: belongs to a bridge, but there is no connection line above it`,
		"plugin_opt_a b":                      `m.conf:1: plugin_opt_a: belongs to a plugin, but there is none above it`,
		"plugin_use x":                        `m.conf:1: plugin_use: there is no plugin_load x above`,
		"max_queued_messages many":            `m.conf:1: max_queued_messages: "many": want a whole number from 0 to 2147483647`,
		"persistent_client_expiration 14":     `m.conf:1: persistent_client_expiration: "14": want a number and s, h, d, w, m (months) or y, such as 14d`,
		"persistent_client_expiration 300y":   `m.conf:1: persistent_client_expiration: "300y": want a number and s, h, d, w, m (months) or y, such as 14d`,
		"log_type loud":                       `m.conf:1: log_type: "loud": want error, warning, notice, information, subscribe, unsubscribe, websockets, debug, none or all`,
		"allow_anonymous true\nper_listener_settings true":                `m.conf:2: per_listener_settings: has to be above allow_anonymous in line 1 of m.conf`,
		"listener 1\ncertfile a":                                          `m.conf:1: listener: this listener has only one of certfile and keyfile; without the other one Mosquitto listens without TLS`,
		"listener 1\ncertfile a\nkeyfile b\nuse_subject_as_username true": `m.conf:1: listener: this listener takes user names from certificates, but asks for none: it needs certfile, keyfile and require_certificate true`,
		"include_dir absent":                                              `m.conf:1: include_dir: stat absent: no such file or directory; convert the file where this directory is, or remove the line`,
		"listener a\nlistener b":                                          "m.conf:1: listener: \"a\": want a whole number from 0 to 65535\nm.conf:2: listener: \"b\": want a whole number from 0 to 65535",
	} {
		if err := os.WriteFile("m.conf", []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Convert("m.conf"); err == nil || err.Error() != want {
			t.Errorf("%q: got\n%v\nwant\n%s", text, err, want)
		}
	}
	if _, err := Convert("absent.conf"); err == nil || err.Error() != "open absent.conf: no such file or directory" {
		t.Error(err)
	}
}

// manual are the keys of mosquitto.conf(5) of version 2.0.
var manual = strings.Fields(`acl_file allow_anonymous allow_duplicate_messages allow_zero_length_clientid auth_opt_a auth_plugin
	auth_plugin_deny_special_chars auto_id_prefix autosave_interval autosave_on_changes check_retain_source clientid_prefixes
	connection_messages include_dir log_dest log_facility log_timestamp log_timestamp_format log_type max_inflight_bytes
	max_inflight_messages max_keepalive max_packet_size max_queued_bytes max_queued_messages memory_limit message_size_limit
	password_file per_listener_settings persistence persistence_file persistence_location persistent_client_expiration pid_file
	psk_file queue_qos0_messages retain_available set_tcp_nodelay sys_interval upgrade_outgoing_qos user bind_address
	bind_interface http_dir listener max_connections max_qos max_topic_alias mount_point port protocol socket_domain
	use_username_as_clientid websockets_log_level websockets_headers_size cafile capath certfile ciphers ciphers_tls1.3 crlfile
	dhparamfile keyfile require_certificate tls_engine tls_engine_kpass_sha1 tls_keyform tls_version use_identity_as_username
	use_subject_as_username psk_hint address addresses bridge_attempt_unsubscribe bridge_bind_address bridge_max_packet_size
	bridge_outgoing_retain bridge_protocol_version cleansession local_cleansession connection keepalive_interval idle_timeout
	local_clientid local_password local_username notifications notifications_local_only notification_topic remote_clientid
	remote_password remote_username restart_timeout round_robin start_type threshold topic try_private bridge_alpn bridge_cafile
	bridge_capath bridge_certfile bridge_identity bridge_insecure bridge_keyfile bridge_psk bridge_require_ocsp
	bridge_tls_version`)

// added are the keys that version 2.1 has besides.
var added = strings.Fields(`accept_protocol_versions bridge_ciphers bridge_ciphers_tls1.3 bridge_max_topic_alias
	bridge_receive_maximum bridge_reload_type bridge_session_expiry_interval bridge_tcp_keepalive bridge_tcp_user_timeout
	bridge_tls_use_os_certs disable_client_cert_date_checks enable_control_api enable_proxy_protocol global_max_clients
	global_max_connections global_plugin listener_allow_anonymous listener_auto_id_prefix max_topic_alias_broker
	packet_buffer_size plugin plugin_load plugin_opt_a plugin_use proxy_protocol_v2_require_tls retain_expiry_interval
	websockets_origin`)

// TestEveryKeyIsKnown: no key of the manual is called unknown.
func TestEveryKeyIsKnown(t *testing.T) {
	for _, key := range slices.Concat(manual, added) {
		c := newConversion("m.conf")
		if err := c.apply(&setting{key: key, value: "1"}); key != "include_dir" && err != nil && strings.Contains(err.Error(), "unknown key") {
			t.Error(err)
		}
	}
}

// TestNoSecretIsSaid: notes and the new file have nothing of the passwords in the old one.
func TestNoSecretIsSaid(t *testing.T) {
	t.Chdir(t.TempDir())
	text := "connection a\naddress b\nremote_password hidden\nbridge_psk hidden\npassword hidden\nplugin a.so\nplugin_opt_password hidden\n"
	if err := os.WriteFile("m.conf", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := Convert("m.conf")
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(r.YAML)+strings.Join(slices.Concat(r.Blockers, r.Notes), "\n"), "hidden") {
		t.Errorf("%s\n%q", r.YAML, r.Notes)
	}
}

// TestMaxTopicAlias: who allowed no Topic Aliases has clients that would not get in with them.
func TestMaxTopicAlias(t *testing.T) {
	t.Chdir(t.TempDir())
	for value, none := range map[string]bool{"0": true, "10": false} {
		if err := os.WriteFile("m.conf", []byte("listener 1883\nmax_topic_alias "+value+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		r, err := Convert("m.conf")
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(r.YAML), "no-topic-aliases: true") != none {
			t.Errorf("max_topic_alias %s:\n%s", value, r.YAML)
		}
	}
}

// TestIncludeOrder: the files of a directory are read in the order of Mosquitto's manual.
func TestIncludeOrder(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("[d]", 0o700); err != nil {
		t.Fatal(err)
	}
	want := []string{"00", "01", "Ab", "aa", "B", "b", "_"}
	for _, name := range want {
		if err := os.WriteFile("[d]/"+name+".conf", []byte("bad"+name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile("m.conf", []byte("include_dir [d]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Convert("m.conf")
	if err == nil {
		t.Fatal("no error")
	}
	var got []string
	for _, m := range regexp.MustCompile(`unknown key "bad(\w+)"`).FindAllStringSubmatch(err.Error(), -1) {
		got = append(got, m[1])
	}
	if !slices.Equal(got, want) {
		t.Errorf("read in the order %q, want %q", got, want)
	}
}

// TestMemoryLimit: what is enough for Mosquitto would make Shoal refuse subscriptions.
func TestMemoryLimit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "m.conf")
	if err := os.WriteFile(file, []byte("listener 1883\nmemory_limit 10000000\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := Convert(file)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(r.YAML), "\nmemory-limit:") || !strings.Contains(strings.Join(r.Notes, "\n"), ":2: memory_limit: ") {
		t.Errorf("want a note instead of a limit, got\n%s", r.YAML)
	}
}
