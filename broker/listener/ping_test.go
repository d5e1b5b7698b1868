package listener_test

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestWebSocketPingWhileBusy: a client that does not read for some seconds may send a ping of
// WebSocket meanwhile.
func TestWebSocketPingWhileBusy(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := start(t)
		nc := n.dialInMemory(listener.Config{Name: "ws", WebSocket: &listener.WebSocket{Path: "/mqtt"}})
		requestOver(t, nc, "GET /mqtt HTTP/1.1\r\n"+hello+"Sec-WebSocket-Protocol: mqtt\r\n\r\n")
		nc.SetDeadline(time.Now().Add(2 * mqtttest.Timeout))
		send := func(opcode byte, b []byte) { // masked with zeros
			if _, err := nc.Write(append([]byte{0x80 | opcode, 0x80 | byte(len(b)), 0, 0, 0, 0}, b...)); err != nil {
				t.Fatal(err)
			}
		}
		send(2, (&packet.Connect{ClientID: "s", CleanStart: true}).Append(nil, packet.V5))
		send(2, (&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "a", QoS: 1}}}).Append(nil, packet.V5))
		suback := (&packet.Suback{PacketID: 1, Codes: []packet.Code{1}}).Append(nil, packet.V5)
		for got := []byte(nil); !bytes.HasSuffix(got, suback); {
			b := make([]byte, 1)
			if _, err := nc.Read(b); err != nil {
				t.Fatalf("%x instead of SUBACK: %v", got, err)
			}
			got = append(got, b...)
		}
		pub := mqtttest.Over(t, n.dialInMemory(listener.Config{}), packet.V5)
		pub.Connect(mqtttest.ID("p"))
		const messages, size = 100, 100 << 10
		payload := string(make([]byte, size))
		for range messages {
			pub.Publish("a", payload, 1)
		}
		send(9, nil)
		time.Sleep(6 * time.Second)
		if got, err := io.CopyN(io.Discard, nc, messages*size); err != nil {
			t.Errorf("after %d KiB: %v", got>>10, err)
		}
	})
}
