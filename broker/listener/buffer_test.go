package listener_test

import (
	"crypto/tls"
	"net"
	"testing"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// opaqueListener hides the sockets of its connections, so that they cannot be parked.
type opaqueListener struct{ net.Listener }

func (l opaqueListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	return struct{ net.Conn }{nc}, err
}

// TestBufferOfPublisher: a client of TLS that has a buffer of its own, as on systems without epoll, does not lose it
// after each message if it publishes all the time. To grow it again takes more time than everything else.
func TestBufferOfPublisher(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	d := startTLS(t)
	addr := d.listen(listener.Config{Name: "opaque", TLS: d.config, Listen: func(addr string) (net.Listener, error) {
		l, err := net.Listen("tcp", addr)
		return opaqueListener{l}, err
	}})
	nc := tls.Client(dial(t, "tcp", addr), d.client())
	c := mqtttest.Over(t, nc, packet.V5)
	c.Connect(mqtttest.ID("c"))
	for _, test := range []struct {
		name  string
		sizes []int
		most  int // bytes for each round; with the race detector, pools forget some of what they get
	}{
		{"small and large ones in turn", []int{100, 5000}, 6000},
		{"very large ones", []int{100_000}, 150_000},
	} {
		var packets [][]byte
		for _, n := range test.sizes {
			packets = append(packets, (&packet.Publish{Topic: []byte("t"), Payload: make([]byte, n)}).Append(nil, packet.V5))
		}
		const rounds = 500
		allocated := heaptest.Allocated(func() {
			for range rounds {
				for _, p := range packets {
					if _, err := nc.Write(p); err != nil {
						t.Fatal(err)
					}
				}
			}
			c.Ping()
		})
		if n := allocated / rounds; n > test.most {
			t.Errorf("%s: each takes %d bytes", test.name, n)
		}
	}
}
