//test:package serial
//test:package slow

package config

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/storage"
)

// load runs Load as a command line would.
func load(t *testing.T, environ []string, args ...string) (*Config, error) {
	t.Helper()
	fs := pflag.NewFlagSet("test", pflag.ContinueOnError)
	AddFlags(fs)
	if err := fs.Parse(args); err != nil {
		t.Fatalf("parse %q: %v", args, err)
	}
	return Load(fs, environ)
}

// write puts a file into the working directory of the test, so that errors
// name it by a short path.
func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestSizes(t *testing.T) {
	for v, want := range map[string]string{
		"1GiB": "1GiB", "1024MiB": "1GiB", "1536KiB": "1536KiB", "100": "100", "2 MiB": "2MiB", "off": "off", "0": "off",
	} {
		c, err := load(t, nil, "--node-id=a", "--min-free-bytes="+v)
		if err != nil {
			t.Errorf("%q: %v", v, err)
		} else if got := c.Values()["min-free-bytes"]; got != want {
			t.Errorf("%q is %q, want %q", v, got, want)
		}
	}
	for _, v := range []string{"-1", "1,5GiB", "GiB", "1g", "1Mi", "99999999TiB", "much", "2048"} {
		if _, err := load(t, nil, "--node-id=a", "--memory-limit="+v); err == nil {
			t.Errorf("%q was taken", v)
		}
	}
}

func TestFlagBeatsEnvironmentBeatsFileBeatsDefault(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "s.yaml", "# three of these are overridden\nnode-id: file\nshards: 2\nlog-level: debug\njoin: [b, 'c:7000']\n")
	env := []string{"SHOAL_CONFIG=s.yaml", "SHOAL_NODE_ID=env", "SHOAL_SHARDS=3", "SHOAL_LOG_FORMAT=", "HOME=/"}
	c, err := load(t, env, "--node-id=flag")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string][2]string{
		"node-id":          {"flag", "--node-id"},
		"shards":           {"3", "SHOAL_SHARDS"},
		"log-level":        {"debug", "s.yaml:4: log-level"},
		"join":             {"b,c:7000", "s.yaml:5: join"},
		"bootstrap-expect": {"1", "default"},
		"log-format":       {"text", "default"},
	} {
		if v, from := c.Values()[name], c.Origin(name); v != want[0] || from != want[1] {
			t.Errorf("%s is %q from %q, want %q from %q", name, v, from, want[0], want[1])
		}
	}
}

func TestConfigFlagBeatsItsVariable(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "flag.yaml", "node-id: right\n")
	c, err := load(t, []string{"SHOAL_CONFIG=absent.yaml"}, "--config=flag.yaml")
	if err != nil || c.NodeID != "right" {
		t.Fatalf("got %+v, %v", c, err)
	}
}

func TestWhatIsPrintedIsReadBack(t *testing.T) {
	t.Chdir(t.TempDir())
	c, err := load(t, []string{"SHOAL_ADVERTISE_HOST=10.0.0.1"}, "--node-id=0123", "--http-addr=off", "--join=b:1,c", "--log-level=warn")
	if err != nil {
		t.Fatal(err)
	}
	c.Authentication = []Authentication{{JWT: &JWT{Algorithms: []string{"RS256"}, JWKSURL: "https://x", Leeway: Duration(time.Minute)}}}
	c.Limits.Users = map[string]UserLimits{"u": {Quota: Quota{MaxConnections: 3}, Client: ClientLimits{MaxPacketBytes: 64 << 10}}}
	var out bytes.Buffer
	if err := c.WriteYAML(&out); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "advertise-host: 10.0.0.1 # SHOAL_ADVERTISE_HOST\n") {
		t.Errorf("no origin in\n%s", out.String())
	}
	write(t, "p.yaml", out.String())
	again, err := load(t, nil, "--config=p.yaml")
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	if !reflect.DeepEqual(again.Authentication, c.Authentication) || !reflect.DeepEqual(again.Limits, c.Limits) {
		t.Errorf("sections became\n%s", out.String())
	}
	for name, v := range c.Values() {
		if again.Values()[name] != v {
			t.Errorf("%s: %q became %q", name, v, again.Values()[name])
		}
	}
}

func TestDerivedValues(t *testing.T) {
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		args []string
		key  string
		want string
	}{
		{nil, "node-id", host},
		{[]string{"--node-id=a", "--insecure-cluster", "--rpc-addr=0.0.0.0:1"}, "advertise-host", "a"},
		{[]string{"--node-id=a", "--insecure-cluster", "--rpc-addr=:1"}, "advertise-host", "a"},
		{[]string{"--node-id=a", "--insecure-cluster", "--rpc-addr=[::]:1"}, "advertise-host", "a"},
		{[]string{"--node-id=a", "--insecure-cluster", "--rpc-addr=10.1.2.3:1"}, "advertise-host", "10.1.2.3"},
		{[]string{"--mqtt-addr=[::1]:1883"}, "allow-anonymous", "true"},
		{[]string{"--mqtt-addr=localhost:1883"}, "allow-anonymous", "true"},
		{[]string{"--mqtt-addr=:1883", "--allow-anonymous"}, "allow-anonymous", "true"},
	} {
		c, err := load(t, nil, tc.args...)
		if err != nil {
			t.Errorf("%q: %v", tc.args, err)
			continue
		}
		if got := c.Values()[tc.key]; got != tc.want {
			t.Errorf("%q: %s is %q, want %q", tc.args, tc.key, got, tc.want)
		}
	}
}

// TestNameOfTheDataDirectory: a node keeps its name when its container is made anew,
// and is reached under the new host name.
func TestNameOfTheDataDirectory(t *testing.T) {
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	d, err := storage.Open(dir, storage.Options{NodeID: "former-host"})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close() // in use, as by the node whose configuration is printed
	if c, err := load(t, nil, "--data-dir="+dir); err != nil || c.NodeID == "former-host" {
		t.Errorf("a node that is in no cluster yet keeps its name: %v", err)
	}
	if err := d.SetBirth("cluster", 1); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		args                []string
		id, advertise, from string
	}{
		{nil, "former-host", host, "the data directory"},
		{[]string{"--node-id=given"}, "given", "given", "--node-id"},
	} {
		c, err := load(t, nil, append(tc.args, "--data-dir="+dir, "--insecure-cluster", "--rpc-addr=:1")...)
		if err != nil {
			t.Fatal(err)
		}
		if c.NodeID != tc.id || c.AdvertiseHost != tc.advertise || c.Origin("node-id") != tc.from {
			t.Errorf("%q: node %s (%s) at %s, want %+v", tc.args, c.NodeID, c.Origin("node-id"), c.AdvertiseHost, tc)
		}
	}
}

// Each bad input, with the whole message: where, what, what to do. An empty path, as in --acl-file=, is an
// error and does not turn the feature off.
//
//test:short
func TestBadInput(t *testing.T) {
	const numberNodes = "want a whole number from 1 to 9"
	for _, tc := range []struct {
		name string
		env  []string
		file string
		args []string
		want string
	}{
		{name: "flag", args: []string{"--bootstrap-expect=three"}, want: `--bootstrap-expect: "three": ` + numberNodes},
		{name: "environment", env: []string{"SHOAL_BOOTSTRAP_EXPECT=0"}, want: `SHOAL_BOOTSTRAP_EXPECT: "0": ` + numberNodes},
		{name: "file", file: "\nbootstrap-expect: 10\n", want: `bad.yaml:2: bootstrap-expect: "10": ` + numberNodes},
		{name: "shards", args: []string{"--shards=129"}, want: `--shards: "129": want a whole number from 1 to 128`},
		{name: "unknown in file", file: "node-id: a\nmqtt-adr: x\n", want: `bad.yaml:2: unknown key "mqtt-adr"; the nearest known one is "mqtt-addr"`},
		{name: "unknown in environment", env: []string{"SHOAL_GOSSIP_KEY=x"}, want: `environment: unknown key "SHOAL_GOSSIP_KEY"; the nearest known one is "SHOAL_GOSSIP_KEY_FILE"`},
		{name: "section", file: "mqtt:\n  addr: x\n", want: `bad.yaml:1: unknown key "mqtt"; these keys are not nested: write mqtt-addr`},
		{name: "nested value", file: "join:\n  a: b\n", want: `bad.yaml:1: join: want a plain value or a list of them`},
		{name: "nested list", file: "join: [[a]]\n", want: `bad.yaml:1: join: want a list of plain values`},
		{name: "twice", file: "shards: 1\nshards: 2\n", want: `bad.yaml:2: shards: given twice`},
		{name: "no value", file: "shards:\n", want: `bad.yaml:1: shards: has no value; leave the line out for the default`},
		{name: "empty number", file: "shards: ''\n", want: `bad.yaml:1: shards: "": want a whole number from 1 to 128`},
		{name: "no mapping", file: "- a\n", want: `bad.yaml:1: want lines of the form "key: value"`},
		{name: "two documents", file: "shards: 1\n---\nshards: 2\n", want: `read configuration: bad.yaml: line 2: more than one document`},
		{name: "no YAML", file: "a: b: c\n", want: `read configuration: bad.yaml: yaml: mapping values are not allowed in this context`},
		{name: "no file", args: []string{"--config=absent.yaml"}, want: `read configuration: open absent.yaml: no such file or directory`},
		{name: "node id", args: []string{"--node-id=a/b"}, want: `--node-id: "a/b": want 1 to 128 letters, digits, '.', '_' or '-', a letter or digit at both ends`},
		{name: "no port", args: []string{"--mqtt-addr=1883"}, want: `--mqtt-addr: "1883": want host:port, such as 127.0.0.1:1883, or "off"`},
		{name: "port", args: []string{"--rpc-addr=127.0.0.1:65536"}, want: `--rpc-addr: "127.0.0.1:65536": port "65536": want a number from 0 to 65535`},
		{name: "host", args: []string{"--gossip-addr=a b:1"}, want: `--gossip-addr: "a b:1": host "a b": want a host name or an IP address, without a port`},
		{name: "advertise", args: []string{"--advertise-host=a:1"}, want: `--advertise-host: "a:1": want a host name or an IP address, without a port`},
		{name: "empty path", args: []string{"--acl-file="}, want: "--acl-file is empty: name a file, or leave it out"},
		{name: "join", args: []string{"--join=a,,b"}, want: `--join: "a,,b": "": want a host name or host:port, such as node-1:7946`},
		{name: "level", env: []string{"SHOAL_LOG_LEVEL=loud"}, want: `SHOAL_LOG_LEVEL: "loud": want debug, info, warn or error`},
		{name: "format", args: []string{"--log-format=xml"}, want: `--log-format: "xml": want text or json`},
		{name: "bool", args: []string{"--allow-anonymous=maybe"}, want: `--allow-anonymous: "maybe": want true or false`},
		{name: "open to the network", args: []string{"--mqtt-addr=0.0.0.0:1883"}, want: `--mqtt-addr: "0.0.0.0:1883": this listener would accept anonymous clients from other hosts; bind to 127.0.0.1, configure authentication (password-file), or allow it explicitly with --allow-anonymous`},
		{name: "nobody could connect", env: []string{"SHOAL_ALLOW_ANONYMOUS=false"}, want: `SHOAL_ALLOW_ANONYMOUS: "false": nobody could connect: configure authentication (password-file) too`},
		{name: "two files of rules", args: []string{"--acl-file=plain", "--acl-rules=plain"}, want: `--acl-rules: conflicts with --acl-file; put all rules into one of them`},
		{name: "unknown key of a section", file: "limits:\n  client:\n    publish-rat: 3\n", want: `bad.yaml:3: unknown key "publish-rat"; the nearest known one is "publish-rate"`},
		{name: "bad duration", file: "limits:\n  flapping: {events: 3, for: soon}\n", want: `bad.yaml:2: limits: flapping: for: "soon": want a duration such as 30s or 5m`},
		{name: "bad limit", file: "limits:\n  users:\n    u: {client: {on-excess: explode}}\n", want: `bad.yaml:3: limits: users: u: client: on-excess: "explode": want pause or disconnect`},
		{name: "two of SCRAM", file: "authentication:\n- scram: {file: a}\n- scram: {file: b}\n", want: `bad.yaml:3: authentication: part 2: want one scram at most`},
		{name: "SCRAM without file", file: "authentication:\n- scram: {}\n", want: `bad.yaml:2: authentication: part 1: scram: file: want a password file`},
		{name: "certificate without user", file: "authentication:\n- certificate: {client-id: cn}\n", want: `bad.yaml:2: authentication: part 1: certificate: without username it checks only the Client Identifier: set username, or add an entry that identifies the user`},
		{name: "two in one part", file: "authentication:\n- password-file: a\n  http: {url: b}\n", want: `bad.yaml:2: authentication: part 1: want exactly one of password-file, certificate, jwt, http, scram and cluster`},
		{name: "data dir is a file", args: []string{"--data-dir=plain"}, want: `--data-dir: "plain": is a file; want a directory`},
		{name: "key file absent", args: []string{"--gossip-key-file=absent"}, want: `--gossip-key-file: "absent": stat absent: no such file or directory`},
		{name: "key file is a directory", args: []string{"--gossip-key-file=."}, want: `--gossip-key-file: ".": want a regular file`},
		{name: "half of the secrets", args: []string{"--cluster-ca=plain", "--cluster-key=plain"}, want: `--cluster-key: --cluster-cert, --gossip-key-file missing: the nodes need both certificates and a gossip key (shoal cluster secrets creates them)`},
		{name: "gossip for everybody", args: []string{"--gossip-addr=:7946"}, want: `--gossip-addr: ":7946": whoever reaches this port could become a node, and read and change everything; create secrets with shoal cluster secrets and pass them with --cluster-ca, --cluster-cert, --cluster-key, --gossip-key-file, or allow it explicitly with --insecure-cluster`},
		{name: "raft for everybody", args: []string{"--rpc-addr=10.0.0.1:7947"}, want: `--rpc-addr: "10.0.0.1:7947": whoever reaches this port could become a node, and read and change everything; create secrets with shoal cluster secrets and pass them with --cluster-ca, --cluster-cert, --cluster-key, --gossip-key-file, or allow it explicitly with --insecure-cluster`},
		{name: "secrets and none", args: []string{"--cluster-ca=plain", "--cluster-cert=plain", "--cluster-key=plain", "--gossip-key-file=plain", "--insecure-cluster"}, want: `--gossip-key-file: conflicts with --insecure-cluster: remove one of them, or see --cluster-security`},
		{name: "a stage without secrets", args: []string{"--cluster-security=accept"}, want: `--cluster-security: needs --cluster-ca, --cluster-cert, --cluster-key, --gossip-key-file`},
		{name: "half of the TLS of HTTP", args: []string{"--http-tls-key=plain"}, want: `--http-tls-key: --http-tls-cert is missing: TLS needs a certificate and its key`},
		{name: "metrics without a token", args: []string{"--http-protect-metrics"}, want: `--http-protect-metrics: needs --http-token-file`},
		{name: "same port twice", args: []string{"--rpc-addr=127.0.0.1:7946"}, want: `--rpc-addr: "127.0.0.1:7946": gossip-addr listens there already`},
		{name: "port of a listener", file: "listeners:\n- {name: x, addr: 127.0.0.1:1883}\n", want: `bad.yaml:2: listeners: x: "127.0.0.1:1883": mqtt-addr listens there already`},
		{name: "port of a listener on all addresses", file: "listeners:\n- {name: x, addr: \"0.0.0.0:1883\", allow-anonymous: true}\n", want: `bad.yaml:2: listeners: x: "0.0.0.0:1883": mqtt-addr listens there already, at 127.0.0.1:1883`},
		{name: "port of a listener on the same address", args: []string{"--ws-addr=localhost:1883"}, want: `--ws-addr: "localhost:1883": mqtt-addr listens there already, at 127.0.0.1:1883`},
		{name: "no listener lets anybody in", file: "mqtt-addr: off\nlisteners:\n- {name: x, addr: \"127.0.0.1:1\", allow-anonymous: false}\n", want: `bad.yaml:3: listeners: x: allow-anonymous: nobody could connect: configure authentication (password-file) too`},
		{name: "open listener", file: "listeners:\n- {name: x, addr: \"0.0.0.0:1\"}\n", want: `bad.yaml:2: listeners: x: "0.0.0.0:1": this listener would accept anonymous clients from other hosts; bind to 127.0.0.1, configure authentication (password-file), or allow it explicitly with --allow-anonymous`},
		{name: "proxied loopback", args: []string{"--proxy-protocol-from=127.0.0.1"}, want: `mqtt-addr (default): "127.0.0.1:1883": this listener would accept anonymous clients from other hosts; bind to 127.0.0.1, configure authentication (password-file), or allow it explicitly with --allow-anonymous`},
		{name: "name taken", file: "listeners:\n- {name: mqtt, addr: \"127.0.0.1:1\"}\n", want: `bad.yaml:2: listeners: mqtt: another listener has this name`},
		{name: "TLS without certificate", args: []string{"--mqtts-addr=127.0.0.1:8883", "--tls-key=plain"}, want: `--mqtts-addr: TLS needs a certificate and its key (tls-cert and tls-key, or cert and key of tls)`},
		{name: "client certificates without authorities", args: []string{"--wss-addr=127.0.0.1:8883", "--tls-key=plain", "--tls-cert=plain", "--tls-client-cert=request"}, want: `--wss-addr: client certificates need client-ca, the CAs that verify them`},
		{name: "revocation without certificates", file: "listeners:\n- {name: x, addr: \"127.0.0.1:1\", tls: {cert: plain, key: plain, crl: plain}}\n", want: `bad.yaml:2: listeners: x: crl applies to client certificates, but the listener requests none`},
		{name: "protocol", file: "listeners:\n- {name: x, addr: \"127.0.0.1:1\", protocol: http}\n", want: `bad.yaml:2: listeners: x: protocol: "http": want mqtt or ws`},
		{name: "path without WebSocket", file: "listeners:\n- {name: x, addr: \"127.0.0.1:1\", path: /a}\n", want: `bad.yaml:2: listeners: x: path and origins are for protocol: ws`},
		{name: "network", args: []string{"--proxy-protocol-from=10.0.0.1/8"}, want: `--proxy-protocol-from: "10.0.0.1/8": "10.0.0.1/8": want an address or a range such as 10.0.0.0/8`},
		{name: "network of a listener", file: "listeners:\n- name: x\n  addr: unix:/s\n  proxy-protocol-from: [everywhere]\n", want: `bad.yaml:4: listeners: x: proxy-protocol-from: "everywhere": want an address or a range such as 10.0.0.0/8`},
		{name: "socket mode", args: []string{"--unix-socket-mode=9"}, want: `--unix-socket-mode: "9": want permissions in octal, such as 0660`},
		{name: "no listener", args: []string{"--mqtt-addr=off"}, want: `--mqtt-addr: "off": there is no listener at all`},
		{name: "small CONNECT", file: "limits: {max-connect-bytes: 100}\n", want: `bad.yaml:1: limits: max-connect-bytes: want 1KiB to 268435460`},
		{name: "bad exemption", file: "limits:\n  addresses: {events: 3, exempt: [10.0.0]}\n", want: `bad.yaml:2: limits: addresses: exempt: "10.0.0": want an address or a range such as 10.0.0.0/8`},
		{name: "exemption from nothing", file: "limits: {addresses: {exempt: [10.0.0.1]}}\n", want: `bad.yaml:1: limits: addresses: events: want the number of allowed events, 1 or more`},
		{name: "packets without a unit", file: "limits: {client: {max-packet-bytes: 10}}\n", want: `bad.yaml:1: limits: client: max-packet-bytes: 10: want 64 or more: it applies to CONNECT too, so nobody could connect`},
		{name: "negative limit", file: "listeners:\n- {name: x, addr: unix:/s, limits: {connect-rate: -1}}\n", want: `bad.yaml:2: listeners: x: limits: connect-rate: -1 is below 0; leave the line out for no limit`},
		{name: "everything at once", file: "shard: 1\n", args: []string{"--log-format=", "--shards=no"},
			want: "bad.yaml:1: unknown key \"shard\"; the nearest known one is \"shards\"\n" +
				"--shards: \"no\": want a whole number from 1 to 128\n--log-format: \"\": want text or json"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			write(t, "plain", "")
			if tc.file != "" {
				write(t, "bad.yaml", tc.file)
				tc.args = append(tc.args, "--config=bad.yaml")
			}
			if !slices.ContainsFunc(tc.args, func(a string) bool { return strings.HasPrefix(a, "--node-id") }) {
				tc.args = append(tc.args, "--node-id=a")
			}
			_, err := load(t, tc.env, tc.args...)
			if err == nil {
				t.Fatal("no error")
			}
			if err.Error() != tc.want {
				t.Errorf("got\n%v\nwant\n%s", err, tc.want)
			}
			left, err := filepath.Glob("*")
			if err != nil || len(left) > 2 {
				t.Errorf("the directory holds %q, %v", left, err)
			}
		})
	}
}
