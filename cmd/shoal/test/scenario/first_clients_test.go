package scenario_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// awaitPort returns as soon as the port for MQTT takes connections.
func awaitPort(t *testing.T, p *node) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if why := p.Ready(); accepts(p) {
			return
		} else if why == nil || time.Now().After(end) {
			t.Fatalf("the port is closed, and readiness says %v", why)
		}
	}
}

// firstClients expects that those who come as soon as the port takes connections
// are served, and that what they publish arrives, whatever its QoS.
func firstClients(t *testing.T, p *node, resumed bool) {
	t.Helper()
	awaitPort(t, p)
	kept := p.Dial(packet.V5)
	if ack := kept.Connect(mqtttest.ID("kept"), mqtttest.Resume(), mqtttest.Expiry(3600)); ack.SessionPresent != resumed {
		t.Errorf("session present %t", ack.SessionPresent)
	}
	if !resumed {
		kept.Subscribe("a/#", 1)
	}
	sub := p.Dial(packet.V311)
	sub.Connect(mqtttest.ID("sub"))
	sub.Subscribe("a/#", 2)
	pub := p.Dial(packet.V5)
	pub.Connect(mqtttest.ID("pub"))
	const messages = 12 // whatever shards the topics belong to
	for i := range messages {
		pub.Publish(fmt.Sprint("a/", i), "x", packet.QoS(i%2))
	}
	for _, c := range []*mqtttest.Client{sub, kept} {
		got := map[string]bool{}
		c.AutoAck = true
		for len(got) < messages {
			got[string(mqtttest.Expect[*packet.Publish](c).Topic)] = true
		}
		c.ExpectNothing()
		c.Disconnect()
	}
	pub.Disconnect()
	expectProbe(t, p, "/readyz", http.StatusOK)
}

func launch(m *servertest.Machine) *node {
	p, err := m.Start()
	must(err)
	return p
}

// TestFirstClients: a node lets clients in when it can serve them, at birth and when it comes back.
func TestFirstClients(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		for _, size := range []int{1, 3} {
			c := newCluster(t, size, "--shards=6")
			for _, m := range c.Machines() {
				launch(m)
			}
			for i, p := range c.Processes() {
				firstClients(t, p, i > 0)
			}
			for _, m := range c.Machines() {
				m.Kill()
				firstClients(t, launch(m), true)
			}
			c.Close()
		}
	})
}

// TestFirstClientFindsTheSettings: what shards take from the configuration holds for the first client, also on slow disks.
func TestFirstClientFindsTheSettings(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		for _, size := range []int{1, 3} {
			c := newCluster(t, size, "--client-status", "--shards=6")
			for _, m := range c.Machines() {
				m.Disk.Slow(50 * time.Millisecond)
				launch(m)
			}
			awaitPort(t, c.Process(0))
			clients := make([]*mqtttest.Client, 16) // of all shards
			for i := range clients {
				clients[i] = c.Process(0).Dial(packet.V5)
				clients[i].Write(&packet.Connect{ClientID: fmt.Sprint("c", i), HasSessionExpiry: true, SessionExpiry: 60})
			}
			for i, client := range clients {
				mqtttest.Expect[*packet.Connack](client)
				expectCopies(t, client, "[1]", "[2]")
				status := fmt.Sprintf("$SYS/clients/c%d/status", i)
				client.Subscribe(status, 0)
				client.ExpectPublish(status, "online")
			}
			c.Close()
		}
	})
}
