package cluster

import (
	"net"
	"strings"
	"testing"
)

func TestChooseAddrs(t *testing.T) {
	for _, tc := range []struct{ has, advertised, want string }{
		{"127.0.0.1/8 172.17.0.1/16 10.0.0.1/24", "10.0.0.1", "10.0.0.1"},
		{"127.0.0.1/8 172.17.0.1/16 10.0.0.11/24", "10.0.0.1", "10.0.0.11 172.17.0.1"},
		{"127.0.0.1/8 ::1/128 fe80::1/64 2001:db8::77/64 10.4.0.7/32", "shoal-0.shoal", "10.4.0.7"},
		{"::1/128 fe80::1/64 2001:db8::77/64", "mq1", "2001:db8::77"},
		{"127.0.0.1/8 169.254.3.4/16", "localhost", "localhost"},
	} {
		var all []net.Addr
		for cidr := range strings.FieldsSeq(tc.has) {
			ip, network, err := net.ParseCIDR(cidr)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, &net.IPNet{IP: ip, Mask: network.Mask})
		}
		if got := chooseAddrs(all, tc.advertised); got != tc.want {
			t.Errorf("%+v: %q", tc, got)
		}
	}
}
