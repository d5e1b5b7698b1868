package scenario_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestWatchConfig: a node follows a file that changes as in a volume of Kubernetes, by a symbolic link. It keeps its
// connectors while the file has a mistake.
func TestWatchConfig(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		volume := t.TempDir()
		update := func(text string) {
			must(os.Symlink(filepath.Dir(tempFile(t, text)), filepath.Join(volume, "..next")))
			must(os.Rename(filepath.Join(volume, "..next"), filepath.Join(volume, "..data")))
		}
		update("{}")
		must(os.Symlink("..data/file", filepath.Join(volume, "shoal.yaml")))
		p := startNode(t, "--watch-config", "--config="+filepath.Join(volume, "shoal.yaml"))
		awaitList := func(want string) {
			t.Helper()
			eventually(t, want, func() bool {
				out, _ := shoal(p, "connector", "list")
				return strings.Contains(out, want)
			})
		}
		update("connectors: [{name: hook, topics: [alarms], http: {url-file: " + volume + "/url}}]")
		awaitList(volume + "/url") // the secret is missing
		update("connectors: [{nmae: hook}]")
		eventually(t, "the mistake", func() bool { return strings.Contains(p.Log.String(), "nmae") })
		awaitList("retrying")
		update("{}")
		awaitList("orphaned")
	})
}

// TestReload: SIGHUP never ends a node. It reads files and configuration at once, puts log-level and limits
// in force, and names what waits for the next start.
//
//test:race
func TestReload(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		file, token := tempFile(t, "log-level: info\nmax-queued-messages: 10\n"), tempFile(t, "the first token of all")
		p := startNode(t, "--config="+file, "--http-token-file="+token)
		reload := func(text string, logged ...string) {
			t.Helper()
			must(os.WriteFile(file, []byte(text), 0o600))
			p.Reload()
			for _, want := range logged {
				if len(p.Log.With(want)) == 0 {
					t.Errorf("the log has no %s", want)
				}
			}
		}
		must(os.WriteFile(token, []byte("the second token of all"), 0o600))
		reload("log-level: debug\nmax-queued-messages: 20\nconnect-rate: 500\nlimits: {client: {max-packet-bytes: 100}}\n",
			`keys=[connect-rate]`, `msg="applied these changed keys" keys="[max-queued-messages limits log-level]"`)
		expectOutput(t, p, "yes", "cluster", "status", "--http-token-file", token)
		if ack := p.Dial(packet.V5).Connect(); ack.MaximumPacketSize != 100 {
			t.Errorf("the limit of packets is %d", ack.MaximumPacketSize)
		}
		if len(p.Log.With(`level=DEBUG msg="client connected"`)) == 0 {
			t.Error("the new log-level does not hold")
		}
		reload("replicas: 5\n", "these changed keys have no effect once the node is in a cluster")
		reload("", "is empty now")
		reload("log-levl: debug\n", `unknown key \"log-levl\"`)
		expectProbe(t, p, "/readyz", http.StatusOK)
	})
}
