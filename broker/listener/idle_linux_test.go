//go:build !portable

package listener_test

import (
	"crypto/tls"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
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

// TestLargeRecordsAreForgotten: a client of TLS that has sent full records, and is idle, takes no more memory than before.
func TestLargeRecordsAreForgotten(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	d := startTLS(t)
	addr, config := d.listen(listener.Config{Name: "tls", TLS: d.config}), d.client()
	config.DynamicRecordSizingDisabled = true // as OpenSSL does it
	clients := make([]*mqtttest.Client, 50)
	for i := range clients {
		clients[i] = mqtttest.Over(t, tls.Client(dial(t, "tcp", addr), config), packet.V5)
		clients[i].Connect(mqtttest.ID(fmt.Sprint(i)))
		clients[i].Ping()
	}
	burst := (&packet.Publish{Topic: []byte("$SYS/x"), Payload: make([]byte, 60_000)}).Append(nil, packet.V5) // refused, so nobody keeps it
	before := heaptest.Live()
	for _, c := range clients {
		c.WriteRaw(burst...)
		c.Ping()
	}
	await(t, func() error {
		if each := (heaptest.Live() - before) / len(clients); each > 4<<10 {
			return fmt.Errorf("each client takes %d bytes more", each)
		}
		return nil
	})
	for _, c := range clients {
		c.WriteRaw(burst...)
		c.Ping()
	}
}
