package listener_test

import (
	"crypto/tls"
	"net"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// slowLine is a connection that sends 1,500 bytes every 700 ms.
type slowLine struct{ net.Conn }

func (s slowLine) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var m int
		m, err = s.Conn.Write(b[n:min(n+1500, len(b))])
		if n += m; len(b) > 1500 {
			time.Sleep(700 * time.Millisecond)
		}
	}
	return n, err
}

// TestSlowRecord is TestSlowFrame for TLS, whose records have up to 16 KiB. One takes longer than the client may
// be silent, which is 6 s. The client is not disconnected while bytes of a record arrive.
func TestSlowRecord(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		d := &tlsListener{node: start(t), ca: newAuthority(t, "ca"), config: &listener.TLS{}}
		d.config.CertFile, d.config.KeyFile = newFiles(t).keyPair(d.ca.issue("server"))
		config := d.client()
		config.DynamicRecordSizingDisabled = true // as OpenSSL does it
		nc := tls.Client(slowLine{d.dialInMemory(listener.Config{TLS: d.config})}, config)
		c := mqtttest.Over(t, nc, packet.V5)
		c.Connect(mqtttest.ID("tls"), mqtttest.KeepAlive(4))
		publish := (&packet.Publish{Topic: []byte("a"), Payload: make([]byte, 17_000), QoS: 1, PacketID: 1}).Append(nil, packet.V5)
		if _, err := nc.Write(publish); err != nil {
			t.Fatal(err)
		}
		c.ExpectAck(packet.TypePuback, 1, packet.CodeSuccess)
	})
}
