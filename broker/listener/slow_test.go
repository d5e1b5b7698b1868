package listener_test

import (
	"net"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestSlowFrame: a client on a slow line sends all the time, and is heard before a large frame is complete.
// Half of the frame takes 8 s, and the client may be silent for 6.
func TestSlowFrame(t *testing.T) {
	publish := (&packet.Publish{Topic: []byte("a"), Payload: make([]byte, 60_000), QoS: 1, PacketID: 1}).Append(nil, packet.V5)
	connect := &packet.Connect{ClientID: "s", CleanStart: true, KeepAlive: 4}
	slowly := func(nc net.Conn, b []byte) error {
		for len(b) > 0 {
			n := min(len(b), 1500)
			if _, err := nc.Write(b[:n]); err != nil {
				return err
			}
			b = b[n:]
			time.Sleep(400 * time.Millisecond)
		}
		return nil
	}
	t.Run("tcp", func(t *testing.T) {
		worldtest.Run(t, func(t *testing.T) {
			nc := start(t).dialInMemory(listener.Config{})
			c := mqtttest.Over(t, nc, packet.V5)
			c.Connect(mqtttest.ID("tcp"), mqtttest.KeepAlive(4))
			if err := slowly(nc, publish); err != nil {
				t.Fatal(err)
			}
			c.ExpectAck(packet.TypePuback, 1, packet.CodeSuccess)
		})
	})
	t.Run("ws", func(t *testing.T) {
		worldtest.Run(t, func(t *testing.T) {
			nc := start(t).dialInMemory(listener.Config{Name: "ws", WebSocket: &listener.WebSocket{Path: "/mqtt"}})
			requestOver(t, nc, "GET /mqtt HTTP/1.1\r\n"+hello+"Sec-WebSocket-Protocol: mqtt\r\n\r\n")
			nc.SetDeadline(time.Now().Add(time.Minute))
			b := connect.Append(nil, packet.V5)
			nc.Write(append([]byte{0x82, 0x80 | byte(len(b)), 0, 0, 0, 0}, b...))
			head := []byte{0x82, 0x80 | 126, byte(len(publish) >> 8), byte(len(publish)), 0, 0, 0, 0}
			if err := slowly(nc, append(head, publish...)); err != nil {
				t.Fatal(err)
			}
			got := make([]byte, 300)
			for all := []byte(nil); ; {
				n, err := nc.Read(got)
				all = append(all, got[:n]...)
				if err != nil {
					t.Fatalf("%x, %v", all, err)
				}
				if i := len(all); i >= 4 && all[i-4]&0xF0 == 0x40 || i >= 5 && all[i-5] == 0x40 {
					t.Logf("%x", all)
					return
				}
			}
		})
	})
}

// TestCloseFrameAfterDisconnect: a browser reports an error if a WebSocket ends without a Close frame.
func TestCloseFrameAfterDisconnect(t *testing.T) {
	n := start(t)
	addr := n.listen(listener.Config{WebSocket: &listener.WebSocket{Path: "/mqtt"}})
	ws, ctx := wsDial(t, addr)
	connect := (&packet.Connect{ClientID: "c", CleanStart: true}).Append(nil, packet.V5)
	ws.Write(ctx, websocket.MessageBinary, connect)
	ws.Read(ctx)
	ws.Write(ctx, websocket.MessageBinary, (&packet.Disconnect{}).Append(nil, packet.V5))
	if _, _, err := ws.Read(ctx); websocket.CloseStatus(err) != websocket.StatusNormalClosure {
		t.Errorf("end: %v", err)
	}
}
