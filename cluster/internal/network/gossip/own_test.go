package gossip

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/test/skiptest"
)

// TestOwnAddress: on a machine with other addresses gossip spreads the one at which others reach this
// node, also if the advertised host has no address yet, or has one of loopback (vm1, as in Debian).
func TestOwnAddress(t *testing.T) {
	if bind := os.Getenv("SHOAL_TEST_BIND"); bind != "" { // in a network of its own
		for _, host := range []string{"", "nowhere.invalid", "vm1"} {
			g, err := Start(Config{BindAddr: bind, AdvertiseHost: host, Meta: Meta{Node: "a"}, Log: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Errorf("%q: %v", host, err)
				continue
			}
			if got, want := g.list.LocalNode().Addr.String(), os.Getenv("SHOAL_TEST_WANT"); got != want {
				t.Errorf("%q: others look for this node at %s, not at %s", host, got, want)
			}
			g.Close(context.Background())
		}
		return
	}
	skiptest.Needs(t, "unshare and ip")
	const network = `set -e
mount -t sysfs none /sys
printf '127.0.0.1 localhost\n127.0.1.1 vm1\n' > "$1/hosts"; mount --bind "$1/hosts" /etc/hosts
printf 'nameserver 127.0.0.1\n' > "$1/resolv"; mount --bind "$1/resolv" /etc/resolv.conf
ip link set lo up
ip link add eth0 type veth peer name far; ip link set far up; ip link set eth0 up
`
	if out, err := exec.Command("unshare", "-rnm", "sh", "-c", network, "sh", t.TempDir()).CombinedOutput(); err != nil {
		t.Skipf("no network of its own: %v: %s", err, out)
	}
	const docker0 = "ip link add docker0 type bridge; ip addr add 172.17.0.1/16 dev docker0; ip link set docker0 up\n"
	for name, x := range map[string]struct{ setup, bind, want string }{
		"public":             {"ip addr add 88.198.4.5/24 dev eth0; ip route add default via 88.198.4.1\n", ":0", "88.198.4.5"},
		"public and docker0": {"ip addr add 88.198.4.5/24 dev eth0; ip route add default via 88.198.4.1\n" + docker0, ":0", "88.198.4.5"},
		"public and a cable that is not in use": {"ip addr add 88.198.4.5/24 dev eth0; ip route add default via 88.198.4.1\n" +
			"ip link add eth1 type veth peer name far1; ip addr add 10.1.2.3/24 dev eth1\n", ":0", "88.198.4.5"},
		"private and docker0": {docker0 + "ip addr add 88.198.4.5/24 dev eth0; ip addr add 10.1.2.3/24 dev eth0\n", "0.0.0.0:0", "10.1.2.3"},
		"IPv6":                {"ip addr add 2600:1f14::5/64 dev eth0 nodad; ip -6 route add default via 2600:1f14::1\n", "[::]:0", "2600:1f14::5"},
		"IPv6, 0.0.0.0":       {"ip addr add 2600:1f14::5/64 dev eth0 nodad\n", "0.0.0.0:0", "2600:1f14::5"},
	} {
		t.Run(name, func(t *testing.T) {
			c := exec.Command("unshare", "-rnm", "sh", "-c", network+x.setup+`exec "$2" -test.run='^TestOwnAddress$'`, "sh", t.TempDir(), os.Args[0])
			c.Env = append(os.Environ(), "SHOAL_TEST_BIND="+x.bind, "SHOAL_TEST_WANT="+x.want)
			if out, err := c.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, strings.TrimSpace(string(out)))
			}
		})
	}
}
