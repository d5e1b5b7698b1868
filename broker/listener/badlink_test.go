package listener_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// badLink carries 1 kB/s each way, with a round trip of 2 s. Two seconds after its start, and then about every
// hour, it carries nothing for a while.
type badLink struct {
	began time.Time
	pause time.Duration
	tasks sync.WaitGroup
}

// over returns a connection that leads to nc over the link.
func (l *badLink) over(t *testing.T, nc net.Conn) net.Conn {
	near, far := net.Pipe()
	l.carry(far, nc)
	l.carry(nc, far)
	t.Cleanup(func() {
		near.Close()
		nc.Close()
		l.tasks.Wait()
	})
	return near
}

func (l *badLink) carry(from, to net.Conn) {
	type segment struct {
		data    []byte
		arrives time.Time
	}
	underWay := make(chan segment, 100)
	l.tasks.Go(func() {
		defer close(underWay)
		for {
			b := make([]byte, 500)
			n, err := from.Read(b)
			if err != nil {
				return
			}
			if at := time.Since(l.began)%(61*time.Minute) - 2*time.Second; at >= 0 {
				time.Sleep(l.pause - at)
			}
			time.Sleep(time.Duration(n) * time.Millisecond)
			underWay <- segment{b[:n], time.Now().Add(time.Second)}
		}
	})
	l.tasks.Go(func() {
		defer to.Close()
		for s := range underWay {
			time.Sleep(time.Until(s.arrives))
			to.Write(s.data)
		}
	})
}

// TestDayOnBadLink: with default settings, slow but moving is not dead. The link pauses during the handshake too. The
// device publishes messages that take minutes, and gets bursts that fill all buffers.
func TestDayOnBadLink(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for _, c := range []struct {
		over      string
		keepAlive uint16
		pause     time.Duration
	}{{"tcp", 20, 15 * time.Second}, {"tls", 60, 55 * time.Second}, {"wss", 120, 100 * time.Second}} {
		t.Run(c.over, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				d := &tlsListener{node: start(t), ca: newAuthority(t, "ca"), config: &listener.TLS{}}
				d.config.CertFile, d.config.KeyFile = newFiles(t).keyPair(d.ca.issue("server"))
				link := &badLink{began: time.Now(), pause: c.pause}
				var nc net.Conn
				switch c.over {
				case "tcp":
					nc = link.over(t, d.dialInMemory(listener.Config{}))
					time.Sleep(12 * time.Second)
				case "tls":
					nc = tls.Client(link.over(t, d.dialInMemory(listener.Config{TLS: d.config})), d.client())
				case "wss":
					below := link.over(t, d.dialInMemory(listener.Config{TLS: d.config, WebSocket: &listener.WebSocket{}}))
					var err error
					dial := func(context.Context, string, string) (net.Conn, error) { return below, nil }
					if nc, err = mqtttest.WebSocketVia(dial, "wss://127.0.0.1/", d.client(), time.Hour); err != nil {
						t.Fatal(err)
					}
				}
				device := mqtttest.Over(t, nc, packet.V5)
				device.Connect(mqtttest.ID("device"), mqtttest.KeepAlive(c.keepAlive))
				device.Subscribe("down", 1)
				app := mqtttest.Over(t, d.dialInMemory(listener.Config{Name: "app"}), packet.V5)
				app.Connect(mqtttest.ID("app"), mqtttest.KeepAlive(0))
				spendDay(t, nc, device, app, time.Duration(c.keepAlive)*time.Second/4)
			})
		})
	}
}

// spendDay lets the device, whose connection is nc, send and receive for a day.
func spendDay(t *testing.T, nc net.Conn, device, app *mqtttest.Client, pingEvery time.Duration) {
	const rounds, burst = 4, 4
	out := make(chan packet.Packet, 100)
	defer close(out)
	go func() {
		for {
			var p packet.Packet = &packet.Pingreq{}
			select {
			case p = <-out:
			case <-time.After(pingEvery):
			}
			if p == nil {
				return
			}
			nc.Write(p.Append(nil, packet.V5))
		}
	}()
	nc.SetWriteDeadline(time.Time{})
	for round := range rounds {
		out <- &packet.Publish{Topic: []byte("up"), Payload: make([]byte, 400_000), QoS: 1, PacketID: 1}
		for range burst {
			app.Publish("down", string(make([]byte, 900_000)), 1)
		}
		acks, messages := 0, 0
		for end := time.Now().Add(24 * time.Hour / rounds); time.Now().Before(end); {
			switch p, err := device.Receive(time.Hour); p := p.(type) {
			case *packet.Ack:
				acks++
			case *packet.Publish:
				messages++
				out <- &packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID}
			case *packet.Pingresp:
			default:
				t.Fatalf("round %d, %v before its end: %s", round, time.Until(end), fmt.Sprint(p, err))
			}
		}
		if acks != 1 || messages != burst {
			t.Fatalf("round %d: %d PUBACK and %d messages", round, acks, messages)
		}
	}
}

// TestStandstill: by default a packet that does not move at all ends its connection, but not before the Keep Alive would.
func TestStandstill(t *testing.T) {
	for keepAlive, want := range map[uint16]time.Duration{0: 5 * time.Minute, 1200: 30 * time.Minute} {
		worldtest.Run(t, func(t *testing.T) {
			c := mqtttest.Over(t, start(t).dialInMemory(listener.Config{}), packet.V311)
			c.Connect(mqtttest.ID("c"), mqtttest.KeepAlive(keepAlive))
			c.WriteRaw(0x30, 100, 0)
			began := time.Now()
			if _, err := c.Receive(time.Hour); time.Since(began) < want || time.Since(began) > want+5*time.Second {
				t.Errorf("Keep Alive %d: %v after %v, want the end after %v", keepAlive, err, time.Since(began), want)
			}
		})
	}
}

// TestConnectTimeoutIsReloaded: a new limit holds for the next connection.
func TestConnectTimeoutIsReloaded(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n, config := start(t), broker.Config{}
		config.ConnectTimeout = 10 * time.Minute
		n.broker.SetLimits(config.Config)
		c := mqtttest.Over(t, n.dialInMemory(listener.Config{}), packet.V311)
		time.Sleep(9 * time.Minute)
		c.Connect(mqtttest.ID("late"))
	})
}
