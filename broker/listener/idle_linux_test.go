//go:build !portable

package listener_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/heaptest"
	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
)

// TestIdleClientsAreParked: a client that has published and is idle has no goroutine and no buffer,
// whatever its layers. It still gets messages, and the broker still knows who it is.
func TestIdleClientsAreParked(t *testing.T) {
	if heaptest.RanInChild(t) { // for the goroutines
		return
	}
	d := startTLS(t)
	ws := &listener.WebSocket{Path: "/mqtt"}
	var clients []*mqtttest.Client
	for _, c := range []listener.Config{
		{Name: "tls", TLS: d.config}, {Name: "ws", WebSocket: ws}, {Name: "wss", TLS: d.config, WebSocket: ws},
		{Name: "proxy-tls", TLS: d.config, ProxyFrom: loopback}, {Name: "proxy-ws", WebSocket: ws, ProxyFrom: loopback},
	} {
		nc := dial(t, "tcp", d.listen(c))
		from := nc.LocalAddr().String()
		if c.ProxyFrom != nil {
			nc.Write([]byte("PROXY TCP4 203.0.113.7 10.0.0.1 8080 1883\r\n"))
			from = "203.0.113.7:8080"
		}
		client := mqtttest.Over(t, upgrade(t, nc, &c, d), packet.V5)
		client.Connect(mqtttest.ID(c.Name))
		client.Subscribe("command", 0)
		client.Publish("status", "online", 1)
		if got := d.peers.of(c.Name).Remote.String(); got != from {
			t.Errorf("%s: from %s, want %s", c.Name, got, from)
		}
		clients = append(clients, client)
	}
	await(t, func() error {
		stacks := make([]byte, 1<<20)
		if all := string(stacks[:runtime.Stack(stacks, true)]); strings.Contains(all, "transport.(*Conn)") {
			return fmt.Errorf("a connection has a goroutine:\n%s", all)
		}
		if n := d.metric("shoal_memory_held_bytes", "packets"); n != 0 {
			return fmt.Errorf("%v bytes in buffers", n)
		}
		return nil
	})
	clients[0].Publish("command", "reboot", 0)
	for _, c := range clients {
		c.ExpectPublish("command", "reboot")
	}
}
