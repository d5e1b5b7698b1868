package config

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestListeners: those of keys and those of the file, complete, and who may be
// anonymous where.
func TestListeners(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "plain", "")
	write(t, "users", "")
	write(t, "c.yaml", `
mqtt-addr: "off"
mqtts-addr: 0.0.0.0:8883
tls-cert: plain
tls-key: plain
tls-client-ca: plain
unix-socket: /run/s
proxy-protocol-from: [10.0.0.0/8, "::1"]
listeners:
- name: web
  addr: 127.0.0.1:0
  protocol: ws
  origins: ["*.example.com"]
  limits: {max-connections: 5, client: {publish-rate: 2}}
- name: open
  addr: 0.0.0.0:1
  allow-anonymous: true
- {name: local, addr: "unix:/s", mode: 0600}
`)
	for _, authenticated := range []bool{false, true} {
		args := []string{"--node-id=a", "--config=c.yaml"}
		if authenticated {
			args = append(args, "--password-file=users")
		}
		c, err := load(t, nil, args...)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, l := range c.AllListeners {
			network, addr := l.Endpoint()
			got = append(got, fmt.Sprint(l.Name, " ", network, " ", addr, " ", l.Protocol, l.Path, " ", l.TLS != nil, " ", *l.AllowAnonymous, " ", l.ProxyFrom))
		}
		// The first requires certificates, which is enough where nothing else is asked for.
		anonymous := fmt.Sprint(!authenticated)
		want := []string{
			"mqtts tcp 0.0.0.0:8883 mqtt true " + anonymous + " [10.0.0.0/8 ::1/128]",
			"unix unix /run/s mqtt false " + anonymous + " []",
			"web tcp 127.0.0.1:0 ws false " + anonymous + " []",
			"open tcp 0.0.0.0:1 mqtt false true []",
			"local unix /s mqtt false " + anonymous + " []",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		if tls := c.AllListeners[0].TLS; tls.ClientCert != "require" || tls.MinVersion != "1.2" {
			t.Errorf("%+v", tls)
		}
		if l := c.AllListeners[2].Limits; l.MaxConnections != 5 || l.Client.PublishRate != 2 {
			t.Errorf("%+v", l)
		}
		var out bytes.Buffer
		if err := c.WriteYAML(&out); err != nil {
			t.Fatal(err)
		}
		write(t, "again.yaml", out.String())
		again, err := load(t, nil, "--config=again.yaml")
		if err != nil {
			t.Fatalf("%v\n%s", err, out.String())
		}
		if !reflect.DeepEqual(again.Listeners, c.Listeners) {
			t.Errorf("%+v became %+v", c.Listeners, again.Listeners)
		}
	}
}

// TestWhoIsLetInWithoutAName: a listener that others can reach lets nobody in without
// authentication, unless somebody says so.
//
//test:short
func TestWhoIsLetInWithoutAName(t *testing.T) {
	const open = "this listener would accept anonymous clients from other hosts"
	const nobody = "nobody could connect"
	for _, tc := range []struct {
		name string
		args []string
		file string // more of it
		want string // names of listeners that let anonymous clients in
		err  string
	}{
		{name: "this host only", args: []string{"--mqtt-addr=127.0.0.1:1"}, want: "mqtt"},
		{name: "this host only, by name", args: []string{"--mqtt-addr=localhost:1"}, want: "mqtt"},
		{name: "everybody", args: []string{"--mqtt-addr=:1"}, err: open},
		{name: "a network", args: []string{"--mqtt-addr=10.0.0.1:1"}, err: open},
		{name: "WebSocket behind an HTTP proxy", args: []string{"--ws-addr=127.0.0.1:1", "--forwarded-for-from=127.0.0.1"}, err: open},
		{name: "this host, where a proxy may be", args: []string{"--mqtt-addr=127.0.0.1:1", "--proxy-protocol-from=127.0.0.1"}, err: open},
		{name: "everybody, as is meant", args: []string{"--mqtt-addr=:1", "--allow-anonymous"}, want: "mqtt"},
		{name: "everybody, with passwords", args: []string{"--mqtt-addr=:1", "--password-file=plain"}, want: ""},
		{name: "everybody, with passwords or without", args: []string{"--mqtt-addr=:1", "--password-file=plain", "--allow-anonymous"}, want: "mqtt"},
		{name: "nobody", args: []string{"--allow-anonymous=false"}, err: nobody},
		{name: "nobody but one listener's", args: []string{"--allow-anonymous=false"},
			file: "listeners: [{name: x, addr: ':2', allow-anonymous: true}]", want: "x"},
		{name: "all but one listener's", args: []string{"--allow-anonymous"},
			file: "listeners: [{name: x, addr: ':2', allow-anonymous: false}]", want: "mqtt"},
		{name: "TLS alone guards nothing", args: []string{"--mqtts-addr=:1", "--tls-cert=plain", "--tls-key=plain"}, err: open},
		{name: "certificates that are required", args: []string{"--mqtts-addr=:1", "--tls-cert=plain", "--tls-key=plain", "--tls-client-ca=plain"}, want: "mqtt mqtts"},
		{name: "certificates that are asked for", args: []string{"--mqtts-addr=:1", "--tls-cert=plain", "--tls-key=plain", "--tls-client-ca=plain", "--tls-client-cert=request"}, err: open},
		{name: "a socket", args: []string{"--mqtt-addr=off", "--unix-socket=/s"}, want: "unix"},
		{name: "a chain", args: []string{"--mqtt-addr=:1"}, file: "authentication: [{http: {url: 'http://a'}}]", want: ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			write(t, "plain", "")
			write(t, "c.yaml", tc.file)
			c, err := load(t, nil, append(tc.args, "--node-id=a", "--config=c.yaml")...)
			if tc.err != "" {
				if err == nil || !strings.Contains(err.Error(), tc.err) {
					t.Errorf("got %v, want %s", err, tc.err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, l := range c.AllListeners {
				if *l.AllowAnonymous {
					got = append(got, l.Name)
				}
			}
			if names := strings.Join(got, " "); names != tc.want {
				t.Errorf("%q let anonymous clients in, want %q", names, tc.want)
			}
		})
	}
}

// TestPortsThatAreTaken: two listeners on one address are refused, with the names of both.
func TestPortsThatAreTaken(t *testing.T) {
	for _, tc := range []struct {
		name string
		args []string
		file string
		want string // empty for no error
	}{
		{name: "the kernel chooses", args: []string{"--mqtt-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0"}},
		{name: "another address", args: []string{"--mqtt-addr=127.0.0.1:7946"}, want: `gossip-addr (default): "127.0.0.1:7946": mqtt-addr listens there already`},
		{name: "one port of two addresses", args: []string{"--mqtt-addr=127.0.0.2:7946"}},
		{name: "HTTP", args: []string{"--http-addr=127.0.0.1:1883"}, want: `--http-addr: "127.0.0.1:1883": mqtt-addr listens there already`},
		{name: "HTTP is off", args: []string{"--http-addr=off", "--mqtt-addr=127.0.0.1:18083"}},
		{name: "two of a file", file: "listeners:\n- {name: x, addr: '127.0.0.1:5'}\n- {name: y, addr: '127.0.0.1:5'}\n",
			want: `c.yaml:3: listeners: y: "127.0.0.1:5": listener x listens there already`},
		{name: "two sockets", args: []string{"--unix-socket=/s"}, file: "listeners:\n- {name: x, addr: 'unix:/s'}\n",
			want: `c.yaml:2: listeners: x: "unix:/s": listener unix listens there already`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			write(t, "c.yaml", tc.file)
			_, err := load(t, nil, append(tc.args, "--node-id=a", "--config=c.yaml")...)
			if got := fmt.Sprint(err); got != tc.want && (err != nil || tc.want != "") {
				t.Errorf("got\n%s\nwant\n%s", got, tc.want)
			}
		})
	}
}

// TestTLSOfAListener: what is derived where the file does not say it.
func TestTLSOfAListener(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "plain", "")
	for given, want := range map[string]ListenerTLS{
		"":                                       {ClientCert: "none", MinVersion: "1.2"},
		"min-version: '1.3'":                     {ClientCert: "none", MinVersion: "1.3"},
		"client-ca: plain":                       {ClientCA: "plain", ClientCert: "require", MinVersion: "1.2"},
		"client-ca: plain, client-cert: none":    {ClientCA: "plain", ClientCert: "none", MinVersion: "1.2"},
		"client-ca: plain, client-cert: request": {ClientCA: "plain", ClientCert: "request", MinVersion: "1.2"},
		"client-ca: plain, crl: plain":           {ClientCA: "plain", CRL: "plain", ClientCert: "require", MinVersion: "1.2"},
	} {
		write(t, "c.yaml", "listeners: [{name: x, addr: '127.0.0.1:5', tls: {cert: plain, key: plain, "+given+"}}]\n")
		c, err := load(t, nil, "--node-id=a", "--config=c.yaml")
		if err != nil {
			t.Errorf("%q: %v", given, err)
			continue
		}
		want.Cert, want.Key = "plain", "plain"
		if got := *c.AllListeners[1].TLS; got != want {
			t.Errorf("%q: got %+v, want %+v", given, got, want)
		}
	}
}

func TestLoopback(t *testing.T) {
	for addr, want := range map[string]bool{
		"127.0.0.1:1": true, "127.9.9.9:1": true, "[::1]:1": true, "localhost:1": true,
		":1": false, "0.0.0.0:1": false, "[::]:1": false, "10.0.0.1:1": false, "node-1:1": false, "127.0.0.1": false,
	} {
		if Loopback(addr) != want {
			t.Errorf("%s: %t, want %t", addr, !want, want)
		}
	}
}
