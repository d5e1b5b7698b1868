package scenario_test

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestBanOutlivesRestart: a ban by an operator holds from the first connection after a restart on,
// until it is ended.
func TestBanOutlivesRestart(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		d := startNode(t)
		connects := func(want packet.Code) {
			t.Helper()
			if ack := d.Dial(packet.V5).TryConnect(mqtttest.ID("plc-7")); ack.Code != want {
				t.Errorf("the client gets %v, want %v", ack.Code, want)
			}
		}
		expectOutput(t, d, "client plc-7 is banned on all nodes for 1h0m0s", "client", "ban", "plc-7", "--for", "1h", "--reason", "stolen key")
		d = restart(t, d)
		connects(packet.CodeBanned)
		expectOutput(t, d, "client plc-7  all nodes", "ban", "list")
		expectOutput(t, d, "reason: stolen key", "ban", "list", "-o", "yaml")
		expectOutput(t, d, "1h0m0s left, by loopback, for the reason stolen key", "ban", "add", "--client", "plc-7")
		expectOutput(t, d, "is banned", "ban", "add", "--address", "192.0.2.0/24")
		expectOutput(t, d, "this replaces a ban with no end", "ban", "add", "--address", "192.0.2.7/24", "--for", "1h")
		expectOutput(t, d, "no longer banned: plc-7", "ban", "remove", "--client", "plc-7")
		eventually(t, "the client may connect", func() bool {
			return d.Dial(packet.V5).TryConnect(mqtttest.ID("plc-7")).Code == packet.CodeSuccess
		})
		out, err := shoal(d, "cluster", "can-lose", "a")
		if !clitest.HasCode(err, 3) || !strings.Contains(out, "it is the only node") {
			t.Errorf("can-lose: %v\n%s", err, out)
		}
		expectOutput(t, d, "plc-7", "top", "--interval", "100ms")
	})
}

// TestBansHoldOnAllNodes: each kind of ban ends connections and refuses new ones, until its time is over.
//
//test:race
func TestBansHoldOnAllNodes(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := startAll(newCluster(t, 3, passwordFlag(t, "ann")))
		connect := func(p *node, ban string, want packet.Code) *mqtttest.Client {
			t.Helper()
			c := p.Dial(packet.V5)
			if ack := c.TryConnect(mqtttest.ID("plc"), servertest.LoginAs("ann")); ack.Code != want {
				t.Fatalf("%s, node %s: CONNACK %v, want %v", ban, p.Machine, ack.Code, want)
			}
			return c
		}
		c := connect(nodes[1], "no ban", packet.CodeSuccess)
		host, _, _ := net.SplitHostPort(c.LocalAddr().String())
		for _, ban := range []string{"--client=plc", "--user=ann", "--address=" + host} {
			expectOutput(t, nodes[0], "is banned", "ban", "add", ban, "--for=5s")
			c.ExpectDisconnect(packet.CodeAdministrativeAction)
			time.Sleep(3 * time.Second)
			for _, p := range nodes {
				connect(p, ban, packet.CodeBanned)
			}
			time.Sleep(4 * time.Second)
			c = connect(nodes[1], ban, packet.CodeSuccess)
		}
	})
}
