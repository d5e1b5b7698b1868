//test:package norace
//test:package slow

package scenario_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/internal/envtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/nodecmd"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/operate"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/pubsub"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 3 && os.Args[1] == idleClients {
		os.Exit(beIdleClients(os.Args[2], os.Args[3]))
	}
	envtest.Clear()
	worldtest.Main(m)
}

type node = servertest.Process

// newCluster returns machines named a, b and so on, which are still off. There is one shard unless the flags
// say otherwise. Anonymous clients are allowed only where shoal serve allows them.
func newCluster(t *testing.T, founders int, flags ...string) *servertest.Cluster {
	c := servertest.NewCluster(t, servertest.Options{Founders: founders, Flags: append([]string{"--shards=1"}, flags...), Without: []string{"allow-anonymous"}})
	for i, m := range c.Machines() {
		m.Name = string(rune('a' + i))
	}
	return c
}

// startAll starts the machines, and waits until no leader will move.
func startAll(c *servertest.Cluster) []*node {
	c.Start().AwaitLeaders()
	return c.Processes()
}

func startNode(t *testing.T, flags ...string) *node {
	t.Helper()
	return newCluster(t, 1, flags...).Start().Process(0)
}

// restart stops a node unless it has ended, and starts another on its disk, with these flags of its own.
func restart(t *testing.T, p *node, flags ...string) *node {
	t.Helper()
	must(p.Machine.Stop())
	p.Machine.Flags = flags
	p, err := p.Machine.Start()
	must(err)
	servertest.Eventually(t, "ready after a restart", p.Ready)
	return p
}

func rootCommand() *cobra.Command {
	return cli.Root("", pubsub.Commands(), operate.Commands(nodecmd.ClusterCommands()...))
}

// shoal runs a command line against a node. 127.0.0.1 is the node's machine.
func shoal(p *node, args ...string) (string, error) {
	root := rootCommand()
	if cmd, _, err := root.Find(args); err == nil && cmd.Flag("http-addr") != nil && !hasFlag(args, "--http-addr") {
		args = append(slices.Clip(args), fmt.Sprint("--http-addr=127.0.0.1:", servertest.HTTPPort))
	}
	root.SetErr(io.Discard)
	return clitest.Run(p.Context(), root, nil, args...)
}

func hasFlag(args []string, name string) bool {
	return slices.ContainsFunc(args, func(arg string) bool { return arg == name || strings.HasPrefix(arg, name+"=") })
}

// expectOutput runs a command that must succeed and print a text.
func expectOutput(t *testing.T, p *node, want string, args ...string) {
	t.Helper()
	if out, err := shoal(p, args...); err != nil || !strings.Contains(out, want) {
		t.Fatalf("%q: %v\n%s\nwant %q", args, err, out, want)
	}
}

func httpClient(p *node) *http.Client { return dial.HTTP(p.Context(), http.DefaultClient) }

// Ways to reach a listener.
var (
	overTCP = mqttclient.Dialer{Network: "tcp"}
	overTLS = mqttclient.Dialer{Network: "tcp", TLS: &tls.Config{InsecureSkipVerify: true}}
	overWS  = mqttclient.Dialer{Network: "tcp", WebSocket: true}
	overWSS = mqttclient.Dialer{Network: "tcp", WebSocket: true, TLS: overTLS.TLS}
)

func dialOver(t *testing.T, p *node, way mqttclient.Dialer, port uint16, v packet.Version) *mqtttest.Client {
	t.Helper()
	nc, err := way.Dial(p.Context(), p.Machine.Host.Addr(port))
	if err != nil {
		t.Fatal(err)
	}
	return mqtttest.Over(t, nc, v)
}

// accepts reports whether clients can connect to the port for MQTT.
func accepts(p *node) bool {
	c, err := overTCP.Dial(p.Context(), p.MQTTAddr())
	return err == nil && c.Close() == nil
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	servertest.Eventually(t, what, func() error {
		if !ok() {
			return errors.New("it is not so")
		}
		return nil
	})
}

// tempFile writes a file into a new directory, and returns its path.
func tempFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	must(os.WriteFile(path, []byte(text), 0o600))
	return path
}

func passwordFlag(t *testing.T, users ...string) string {
	return "--password-file=" + tempFile(t, servertest.UsersFile(users...))
}

func mustRead(path string) []byte {
	b, err := os.ReadFile(path)
	must(err)
	return b
}

func skipIfShort(t *testing.T) {
	t.Helper()
	skiptest.Slow(t)
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
