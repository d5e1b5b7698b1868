package listener_test

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestBannedAddress: connections of an address count when they are accepted, whatever
// they send or do not send. One too many is closed before the handshake of TLS, and
// takes nothing of the rate at which others are accepted. Others, and exempt addresses,
// are served.
func TestBannedAddress(t *testing.T) {
	ca, f := newAuthority(t, "ca"), newFiles(t)
	keys := &listener.TLS{}
	keys.CertFile, keys.KeyFile = f.keyPair(ca.issue("server"))
	for name, config := range map[string]listener.Config{"bare": {}, "tls": {TLS: keys}, "proxy": {ProxyFrom: loopback}, "tls behind a proxy": {ProxyFrom: loopback, TLS: keys}} {
		t.Run(name, func(t *testing.T) {
			n := start(t, func(c *broker.Config) {
				c.ConnectRate, c.ConnectTimeout = 50, time.Hour
				c.Addresses = admission.BanRule{Events: 5, Window: time.Hour, Time: time.Hour, Exempt: []netip.Prefix{netip.MustParsePrefix("127.0.0.3/32")}}
			})
			addr := n.listen(config)
			from := func(address string) net.Conn {
				d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
				if config.ProxyFrom != nil {
					d.LocalAddr = nil
				}
				nc, err := d.Dial("tcp", addr)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { nc.Close() })
				if config.ProxyFrom != nil {
					fmt.Fprintf(nc, "PROXY TCP4 %s 10.0.0.1 1 2\r\n", address)
				}
				return nc
			}
			awaitHits := func(count float64) {
				t.Helper()
				await(t, func() error {
					if got := n.metric("shoal_limits_hit_total", "address_rate"); got != count {
						return fmt.Errorf("%v counted, want %v", got, count)
					}
					return nil
				})
			}
			for range 6 { // their headers are read at once, in any order
				from("127.0.0.1")
			}
			awaitHits(1)
			const flood = 500 // 10 s at the rate of accepts
			begun := time.Now()
			for range flood {
				nc := from("127.0.0.1")
				nc.SetReadDeadline(time.Now().Add(mqtttest.Timeout))
				if b, err := io.ReadAll(nc); len(b) > 0 || err != nil && !strings.Contains(err.Error(), "reset") {
					t.Fatalf("a banned address reads % x, %v", b, err)
				}
			}
			t.Logf("%d connections of a banned address took %s", flood, time.Since(begun))
			awaitHits(1 + flood)
			if lines := strings.Count(n.log.String(), "address banned"); lines != 1 {
				t.Errorf("%d lines in the log", lines)
			}
			if config.TLS != nil {
				return
			}
			if config.ProxyFrom == nil && runtime.GOOS != "linux" {
				t.Skip("only on Linux does loopback have more addresses than 127.0.0.1")
			}
			for _, address := range []string{"127.0.0.2", "127.0.0.3", "127.0.0.3", "127.0.0.3", "127.0.0.3", "127.0.0.3", "127.0.0.3"} {
				c := mqtttest.Over(t, from(address), packet.V5)
				c.Connect(mqtttest.ID("c"))
				c.Disconnect()
			}
		})
	}
}
