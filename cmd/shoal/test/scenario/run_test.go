package scenario_test

import (
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

func expectProbe(t *testing.T, p *servertest.Process, path string, want int) {
	t.Helper()
	if got, body := p.Get(path); got != want {
		t.Fatalf("%s of %s: %d %s, want %d", path, p.Machine, got, strings.TrimSpace(body), want)
	}
}

// TestDrain: after SIGTERM a node is not ready and leads nothing, but serves for the drain delay. Then it tells its clients.
//
//test:race
func TestDrain(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=3", "--drain-delay=10s")
		c.AwaitLeaders()
		p, sub := c.Process(0), c.Process(1).Dial(packet.V5)
		sub.Connect(mqtttest.ID("sub"), mqtttest.Expiry(60))
		sub.Subscribe("t", 1)
		began, stopped := time.Now(), make(chan error, 1)
		go func() { stopped <- p.Machine.Stop() }()

		time.Sleep(time.Millisecond)
		expectProbe(t, p, "/readyz", http.StatusServiceUnavailable)
		time.Sleep(9 * time.Second)
		expectProbe(t, p, "/livez", http.StatusOK)
		for _, g := range c.Process(1).Node().Status().Groups {
			if g.Leader == p.Machine.Name {
				t.Errorf("the node that stops still leads %s", g.Group)
			}
		}
		late := p.Dial(packet.V5)
		late.Connect(mqtttest.ID("late"))
		late.Publish("t", "during the drain", 1)
		sub.ExpectPublish("t", "during the drain")

		if bye := mqtttest.Expect[*packet.Disconnect](late); bye.Code != packet.CodeServerShuttingDown {
			t.Errorf("DISCONNECT says %v", bye.Code)
		}
		late.Close()
		if err, took := <-stopped, time.Since(began); err != nil || took < 10*time.Second || took > 13*time.Second {
			t.Errorf("stopped after %v: %v", took, err)
		}
	})
}

// TestReadyFollowsTheMajority: the port for clients opens only when the node can serve. It stays open
// when the majority is lost, so that clients learn the reason.
func TestReadyFollowsTheMajority(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.NewCluster(t, servertest.Options{Founders: 3, Flags: []string{"--shards=1"}})
		p, err := c.Machine(0).Start()
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		expectProbe(t, p, "/livez", http.StatusOK)
		expectProbe(t, p, "/readyz", http.StatusServiceUnavailable)
		if len(p.Log.With("waiting for 3 nodes")) == 0 {
			t.Error("the node does not say why it is not ready")
		}
		if _, err := c.Clients.Dial(t.Context(), p.MQTTAddr()); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("dial a node without a cluster: %v", err)
		}
		c.Start()
		expectProbe(t, p, "/readyz", http.StatusOK)

		c.Machine(1).Kill()
		c.Machine(2).PowerOff()
		time.Sleep(10 * time.Second)
		expectProbe(t, p, "/readyz", http.StatusServiceUnavailable)
		if ack := p.Dial(packet.V5).TryConnect(mqtttest.ID("c")); ack.Code != packet.CodeServerUnavailable {
			t.Errorf("CONNACK says %v", ack.Code)
		}
		c.Start()
		p.Dial(packet.V5).Connect(mqtttest.ID("c"))
	})
}

// TestOperatorDrains: a drained node is not ready at once, and disconnects its clients after the drain delay.
// It serves those that come back.
func TestOperatorDrains(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := startAll(newCluster(t, 3, "--drain-delay=10s"))
		p, c := nodes[1], nodes[1].Dial(packet.V5)
		c.Connect()
		order := func(operation string, ready int) {
			t.Helper()
			_, err := nodes[0].Node().Operate(t.Context(), operation, "b", false)
			must(err)
			time.Sleep(time.Second)
			expectProbe(t, p, "/readyz", ready)
		}
		order("drain", http.StatusServiceUnavailable)
		time.Sleep(8 * time.Second)
		c.ExpectNothing()
		c.ExpectDisconnect(packet.CodeServerShuttingDown)
		time.Sleep(time.Second)
		c = p.Dial(packet.V5)
		c.Connect()
		time.Sleep(20 * time.Second)
		order("undrain", http.StatusOK)
		c.ExpectNothing()
	})
}

// TestFailedOpenReleasesAll: wherever Open fails, it leaves no port, lock or goroutine behind.
//
//test:race
func TestFailedOpenReleasesAll(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		missing := filepath.Join(t.TempDir(), "none", "file")
		failFirst := func(_ *node, right *config.Config, env *server.Env) {
			for want, spoil := range map[string]func(*config.Config){
				"open the audit log": func(c *config.Config) { c.HTTPAuditFile = missing },
				"open authorization": func(c *config.Config) { c.ACLFile = missing },
				"in use":             func(c *config.Config) { c.RPCAddr = c.HTTPAddr },
				"connector empty":    func(c *config.Config) { c.Connectors = []config.Connector{{Name: "empty"}} },
			} {
				wrong := *right
				spoil(&wrong)
				if _, err := server.Open(&wrong, *env); err == nil || !strings.Contains(err.Error(), want) {
					t.Fatalf("Open returns %v, want %q", err, want)
				}
			}
		}
		c := servertest.NewCluster(t, servertest.Options{Founders: 1, Flags: []string{"--shards=1"}, Prepare: failFirst})
		c.Start().Process(0).Dial(packet.V5).Connect()
	})
}
