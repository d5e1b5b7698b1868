package nodecmd

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

func TestDevPlan(t *testing.T) {
	nodes, err := planNodes(devOptions{basePort: 1883, dataDir: "d", shards: "6", logLevel: "warn"})
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Join(nodes[1].args(devOptions{shards: "6", logLevel: "warn"}), " ")
	want := "serve --node-id=b --data-dir=d/b --mqtt-addr=127.0.0.1:1884 --ws-addr=127.0.0.1:8084 --http-addr=127.0.0.1:18084 " +
		"--gossip-addr=127.0.0.1:7948 --rpc-addr=127.0.0.1:7949 --join=127.0.0.1:7946,127.0.0.1:7950 " +
		"--bootstrap-expect=3 --shards=6 --log-level=warn --log-format=text"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if _, err := shoal(t.Context(), nil, "dev", "--base-port=60000"); !clitest.HasCode(err, cli.ExitUsage) {
		t.Errorf("ports beyond 65535: %v", err)
	}
}

func TestDevConfig(t *testing.T) {
	nodes, err := planNodes(devOptions{basePort: 1883, dataDir: t.TempDir()})
	must(err)
	file := filepath.Join(t.TempDir(), "c.yaml")
	for text, want := range map[string]string{
		"mqtt-addr: 0.0.0.0:1883":                "--shards=6 --log-level=warn --config=" + file,
		"{shards: 2, log-level: debug}":          "--bootstrap-expect=3 --log-level=warn --config=" + file,
		"shard: 2":                               `c.yaml:1: unknown key "shard"`,
		"listeners: [{name: a, addr: 'unix:a'}]": "c.yaml: listeners: dev chooses the addresses",
		"advertise-host: mq1":                    "c.yaml: advertise-host: dev chooses the addresses",
	} {
		must(os.WriteFile(file, []byte(text), 0o600))
		o := devOptions{config: file, shards: "6", logLevel: "warn", isGiven: map[string]bool{"log-level": true}}
		_, err := o.readConfig(nodes[0])
		if got := fmt.Sprint(nodes[0].args(o), err); !strings.Contains(got, want) {
			t.Errorf("%s: %s\nwant %s", text, got, want)
		}
	}
}

func TestPrefixedLines(t *testing.T) {
	var out logtest.Buffer
	w := (&lineWriter{w: &out}).prefixed("a | ")
	for _, part := range []string{"one\ntw", "o\n", "\nthree", "\n"} {
		if n, err := io.WriteString(w, part); n != len(part) || err != nil {
			t.Fatal(n, err)
		}
	}
	if got, want := out.String(), "a | one\na | two\na | \na | three\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	long := strings.Repeat("x", maxLineBytes+1)
	io.WriteString(w, long+"\n")
	if got := strings.Count(out.String(), "x"); got != len(long) {
		t.Errorf("%d of %d bytes came through", got, len(long))
	}
}

// TestDevPortInUse: a node that runs already must not be taken for one of dev.
func TestDevPortInUse(t *testing.T) {
	port, err := listener.UnusedPort()
	must(err)
	other, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	must(err)
	defer other.Close()
	const free = "127.0.0.1:0"
	for which, err := range map[string]error{
		"MQTT": dev(t.Context(), devOptions{basePort: uint16(port), dataDir: t.TempDir()}, io.Discard),
		"HTTP": checkPortsFree([]*devNode{{mqtt: free, ws: free, http: other.Addr().String(), gossip: free, rpc: free}}),
	} {
		if err == nil || !strings.Contains(cli.Plain(err), "in use by another process; end that process, or choose other ports with --base-port") {
			t.Errorf("the port for %s: %v", which, err)
		}
	}
}

// TestDevGuardsAnOpenConsole: beyond loopback the nodes get a token, and only their consoles listen there.
func TestDevGuardsAnOpenConsole(t *testing.T) {
	for host, needsToken := range map[string]bool{"127.0.0.1": false, "0.0.0.0": true} {
		o, c := devOptions{basePort: 1883, dataDir: t.TempDir(), httpHost: net.ParseIP(host)}, new(config.Config)
		nodes, err := planNodes(o)
		must(err)
		token, err := o.guardConsole(c)
		must(err)
		stored, err := types.ReadToken(c.HTTPTokenFile)
		must(err)
		args := strings.Join(nodes[0].args(o), " ")
		if token != stored || (token != "") != needsToken || strings.Contains(args, "--http-token-file="+o.dataDir) != needsToken ||
			!strings.Contains(args, "--http-addr="+host+":18083") || !strings.Contains(args, "--mqtt-addr=127.0.0.1:") || nodes[0].http != "127.0.0.1:18083" {
			t.Errorf("%s: token %q, stored %q, arguments %s", host, token, stored, args)
		}
	}
}
