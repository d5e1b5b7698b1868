package access

import (
	"net/netip"
	"strings"
	"testing"
)

// TestProxiesNameTheClient: only what a trusted proxy has appended counts.
func TestProxiesNameTheClient(t *testing.T) {
	proxies := Proxies{netip.MustParsePrefix("10.0.0.0/8")}
	for _, c := range []struct{ from, header, want string }{
		{"10.0.0.1:9", "192.0.2.1", "192.0.2.1:0"},
		{"[::ffff:10.0.0.1]:9", "::ffff:192.0.2.1", "192.0.2.1:0"},
		{"192.0.2.7:9", "192.0.2.1", "192.0.2.7:9"},
		{"10.0.0.1:9", "", "10.0.0.1:9"},
		{"10.0.0.1:9", "203.0.113.9, 192.0.2.1", "192.0.2.1:0"},
		{"10.0.0.1:9", "203.0.113.9\n192.0.2.1,10.0.0.2", "192.0.2.1:0"},
		{"10.0.0.1:9", "10.0.0.3, 10.0.0.2", "10.0.0.3:0"},
		{"10.0.0.1:9", "203.0.113.9, unknown", "10.0.0.1:9"},
		{"10.0.0.1:9", "203.0.113.9,", "10.0.0.1:9"},
		{"10.0.0.1:9", "192.0.2.1:4000", "192.0.2.1:4000"},
		{"10.0.0.1:9", "[2001:db8::1]", "[2001:db8::1]:0"},
		{"10.0.0.1:9", "fe80::1%any text", "[fe80::1]:0"},
	} {
		if got := proxies.Client(netip.MustParseAddrPort(c.from), strings.Split(c.header, "\n")); got.String() != c.want {
			t.Errorf("%q from %s: %s, want %s", c.header, c.from, got, c.want)
		}
	}
}
