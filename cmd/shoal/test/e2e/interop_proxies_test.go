package e2e

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const proxiedToken = "a token behind a proxy"

// needProxy skips the test unless SHOAL_INTEROP names the program, and returns its path.
func needProxy(t *testing.T, name string) string {
	t.Helper()
	if chosen := strings.Fields(os.Getenv("SHOAL_INTEROP")); !slices.Contains(chosen, name) && !slices.Contains(chosen, "all") {
		t.Skipf("it needs %s: make interop", name)
	}
	for _, path := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(path); err == nil {
			return path
		}
	}
	t.Fatalf("no %s: apt-get install haproxy nginx libnginx-mod-stream", name)
	return ""
}

// startProxy runs HAProxy or nginx until the test ends, and waits until it listens at addr.
func startProxy(t *testing.T, path, config, addr string) {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "config")
	args := []string{"-db", "-f", file}
	if filepath.Base(path) == "nginx" { // it must write nothing outside dir
		own := "http {\naccess_log off;\n"
		for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
			own += fmt.Sprintf("%s_temp_path %s;\n", kind, filepath.Join(dir, kind))
		}
		config = strings.Replace(config, "http {", own, 1)
		args = []string{"-c", file, "-e", "stderr", "-g", "daemon off; master_process off; pid " + filepath.Join(dir, "pid") + ";"}
	}
	must(t, os.WriteFile(file, []byte(config), 0o600))
	cmd := exec.Command(path, args...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = os.Stderr, os.Stderr, endWithParent()
	must(t, cmd.Start())
	t.Cleanup(func() { cmd.Process.Signal(syscall.SIGTERM); cmd.Wait() })
	eventually(t, path, func() error {
		nc, err := net.Dial("tcp", addr)
		if err == nil {
			nc.Close()
		}
		return err
	})
}

// blockOfManual returns the block in this language of docs/proxies.md or its reference, with replacements. Each of these must be needed.
func blockOfManual(t *testing.T, language string, oldNew ...string) string {
	t.Helper()
	page, err := os.ReadFile("../../../../docs/proxies.md")
	must(t, err)
	reference, err := os.ReadFile("../../../../docs/reference/proxies.md")
	must(t, err)
	_, block, _ := strings.Cut(string(page)+string(reference), "```"+language+"\n")
	block, _, _ = strings.Cut(block, "```")
	for pair := range slices.Chunk(oldNew, 2) {
		if !strings.Contains(block, pair[0]) {
			t.Fatalf("the manual's block of %s lacks %q", language, pair[0])
		}
	}
	return strings.NewReplacer(oldNew...).Replace(block)
}

// writeLoopbackPEM writes a certificate for 127.0.0.1 and its key into one file.
func writeLoopbackPEM(t *testing.T, path string) {
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	must(t, err)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	must(t, os.WriteFile(path, append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600))
}

// dialerFrom dials from an address of loopback.
func dialerFrom(ip string) *net.Dialer {
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}, Timeout: patience}
}

// expectLiveTrace requires that shoal trace prints each event while it runs on so many nodes. connect makes the client "traced" connect.
func expectLiveTrace(t *testing.T, nodes int, connect func(), flags ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	cmd := exec.CommandContext(ctx, program, append([]string{"trace", "--client=traced", "--for=5m", "--output=json"}, flags...)...)
	cmd.Env, cmd.Stderr = environment(), os.Stderr
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	defer func() { cancel(); cmd.Wait() }()
	lines := bufio.NewScanner(out)
	await := func(text string) {
		for lines.Scan() {
			if strings.Contains(lines.Text(), text) {
				return
			}
		}
		t.Fatalf("the trace has no %s", text)
	}
	for range nodes {
		await(`"kind":"watching"`)
	}
	connect()
	await(`"kind":"connect"`)
}

// TestProxiesOfTheManual runs the configurations of docs/proxies.md and its reference before three nodes.
func TestProxiesOfTheManual(t *testing.T) {
	for _, name := range []string{"haproxy", "nginx"} {
		t.Run(name, func(t *testing.T) { tryProxyOfManual(t, name) })
	}
}

func tryProxyOfManual(t *testing.T, name string) {
	path, c := needProxy(t, name), newCluster(t, 3, 2)
	tokens, users, cert := filepath.Join(c.dir, "tokens"), filepath.Join(c.dir, "users"), filepath.Join(c.dir, "mqtt.pem")
	must(t, os.WriteFile(tokens, []byte(proxiedToken), 0o600))
	must(t, os.WriteFile(users, []byte(servertest.UsersFile("ann")), 0o600))
	writeLoopbackPEM(t, cert)
	mqtts, https := unusedAddr(t), unusedAddr(t)
	places := []string{"/etc/ssl/mqtt.pem", cert, "listen 8883", "listen " + mqtts, "listen 443", "listen " + https}
	if name == "haproxy" {
		places = []string{"/etc/ssl/mqtt.pem", cert, "bind :8883", "bind " + mqtts, "bind :443", "bind " + https, " port 18083", ""}
	}
	for i, n := range c.nodes {
		ws, check := unusedAddr(t), ""
		n.configure(blockOfManual(t, "yaml", "0.0.0.0:1883", n.mqtt, "0.0.0.0:8083", ws, "0.0.0.0:18083", n.http, "10.0.0.5", "127.0.0.1", "/etc/shoal/tokens", tokens) +
			"password-file: " + users + "\nlimits: {failed-logins: {events: 3, within: 1h, for: 1h}}\n")
		if _, port, _ := net.SplitHostPort(n.http); name == "haproxy" {
			check = " port " + port
		}
		host := fmt.Sprintf("node-%d:", i+1)
		places = append(places, host+"1883", n.mqtt+check, host+"8083", ws+check, host+"18083", n.http+check)
	}
	c.serve()
	startProxy(t, path, blockOfManual(t, name, places...), https)

	login := func(id, password string) mqtttest.Option {
		return func(p *packet.Connect) {
			p.ClientID, p.HasUsername, p.Username, p.HasPassword, p.Password = id, true, "ann", true, []byte(password)
		}
	}
	overWebSocket := func(from string) (net.Conn, error) {
		return mqtttest.WebSocketVia(dialerFrom(from).DialContext, "wss://"+https+"/mqtt", nil, patience)
	}
	join := func(id string, nc net.Conn, err error) *mqtttest.Client {
		must(t, err)
		client := mqtttest.Over(t, nc, packet.V5)
		client.Connect(login(id, "secret"))
		return client
	}
	for tries := 0; ; tries++ { // until a node has banned it
		nc, err := overWebSocket("127.0.0.2")
		if err != nil && strings.Contains(err.Error(), "403") {
			break
		}
		if must(t, err); tries > 20 {
			t.Fatal("the client with an old password is not banned")
		}
		stale := mqtttest.Over(t, nc, packet.V5)
		stale.TryConnect(login("stale", "old"))
		stale.Close()
	}
	var browser *mqtttest.Client
	for i := range 2 * len(c.nodes) { // at each node
		nc, err := overWebSocket("127.0.0.3")
		browser = join(fmt.Sprint("browser-", i), nc, err)
	}
	browser.Subscribe("t", 1)
	overTLS := func(id string) *mqtttest.Client {
		nc, err := tls.DialWithDialer(dialerFrom("127.0.0.4"), "tcp", mqtts, &tls.Config{InsecureSkipVerify: true})
		return join(id, nc, err)
	}
	overTLS("device").Publish("t", "hello", 1)
	browser.ExpectPublish("t", "hello")

	api := []string{"--http-addr=https://" + https + "/shoal", "--ca=" + cert, "--http-token-file=" + tokens}
	for client, address := range map[string]string{"browser-0": "127.0.0.3", "device": "127.0.0.4"} {
		if out := command(t, "", program, append([]string{"client", "show", client}, api...)...); !strings.Contains(out, address) {
			t.Errorf("want the address %s:\n%s", address, out)
		}
	}
	expectLiveTrace(t, len(c.nodes), func() { overTLS("traced") }, api...)
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	for _, start := range []string{"/shoal", "/shoal/", "/shoal/console"} {
		r, err := web.Get("https://" + https + start)
		must(t, err)
		if r.Body.Close(); r.StatusCode != http.StatusOK || r.Request.URL.Path != "/shoal/console/" {
			t.Errorf("%s leads to %s: %s", start, r.Request.URL, r.Status)
		}
	}
}

// TestProxyWithDefaults: through an nginx that only adds X-Forwarded-For, an API without tokens answers only if a key allows
// it. Then traces and the console work below a path.
func TestProxyWithDefaults(t *testing.T) {
	path, c, addr := needProxy(t, "nginx"), newCluster(t, 1, 1).serve(), unusedAddr(t)
	n := c.nodes[0]
	startProxy(t, path, fmt.Sprintf(`events {} http { server { listen %s;
		location /shoal/ { proxy_pass http://%s/; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; } } }`, addr, n.http), addr)
	connect := func(id string) *mqtttest.Client {
		client := mqtttest.DialTest(t, n.mqtt, packet.V5)
		client.Connect(mqtttest.ID(id), mqtttest.Expiry(3600))
		return client
	}
	connect("kept").Disconnect()
	through := "--http-addr=http://" + addr + "/shoal"
	out, err := exec.Command(program, "session", "delete", "kept", through).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "a proxy has forwarded this request") {
		t.Errorf("session delete through the proxy: %v\n%s", err, out)
	}
	n.shoal("session", "show", "kept")

	n.stop()
	n.flags = append(n.flags, "--http-allow-proxied")
	c.serve()
	expectLiveTrace(t, 1, func() { connect("traced") }, through)
	p := openConsole(t, addr+"/shoal")
	p.shows("h1", "Overview")
	p.click("Sessions")
	p.click("kept")
	p.click("Trace…")
	p.click("Start")
	p.shows("main", "Tracing on 1 node")
	connect("kept")
	p.shows("tbody", "connect")
}
