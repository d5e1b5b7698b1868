package listener_test

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/listener"
)

// TestForwardedAddressIsBanned: behind a trusted HTTP proxy, each client's address counts by itself. The header of anybody
// else is ignored.
func TestForwardedAddressIsBanned(t *testing.T) {
	for name, c := range map[string]struct {
		config listener.Config
		want   string // 0 for a closed connection
	}{
		"trusted":         {listener.Config{WebSocket: &listener.WebSocket{Proxies: loopback}}, "[101 101 403 101]"},
		"with PROXY, too": {listener.Config{WebSocket: &listener.WebSocket{Proxies: loopback}, ProxyFrom: loopback}, "[101 101 403 101]"},
		"not trusted":     {listener.Config{WebSocket: &listener.WebSocket{}}, "[101 101 0 0]"},
	} {
		t.Run(name, func(t *testing.T) {
			addr := start(t, func(c *broker.Config) {
				c.Addresses = admission.BanRule{Events: 2, Window: time.Hour, Time: time.Hour}
			}).listen(c.config)
			got := make([]int, 4)
			for i, client := range []string{"192.0.2.1", "192.0.2.1", "192.0.2.9, 192.0.2.1", "192.0.2.2"} {
				nc, err := net.Dial("tcp", addr)
				if err != nil {
					t.Fatal(err)
				}
				if c.config.ProxyFrom != nil {
					fmt.Fprint(nc, "PROXY TCP4 127.0.0.1 10.0.0.1 1 2\r\n")
				}
				fmt.Fprintf(nc, "GET / HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"+
					"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: mqtt\r\nX-Forwarded-For: %s\r\n\r\n", client)
				if r, err := http.ReadResponse(bufio.NewReader(nc), nil); err == nil {
					got[i] = r.StatusCode
				}
				nc.Close()
			}
			if fmt.Sprint(got) != c.want {
				t.Errorf("statuses %v, want %s", got, c.want)
			}
		})
	}
}
