package e2e

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/cluster/trust"
)

// inHub is set in a test process that runs in the clients' network namespace. Its value is
// the prefix of the names of all namespaces of the test.
const inHub = "SHOAL_TEST_HUB"

// island is a cluster in which each node has its own network namespace. A bridge connects
// them. The bridge is in the clients' namespace, so clients can always reach all nodes.
type island struct {
	*cluster
	prefix string
}

// inNamespaces runs a test in the clients' namespace. For that this process creates the
// namespaces and starts itself again in the clients' one.
func inNamespaces(t *testing.T, test func(t *testing.T)) {
	if os.Getenv(inHub) != "" {
		test(t)
		return
	}
	runInHub(t, makeIsland, "-test.run=^"+t.Name()+"$", "-test.timeout=30m")
}

// runInHub lets build create the namespaces, and starts this program with flags in the clients' one.
func runInHub(t testing.TB, build func(t testing.TB, prefix string), flags ...string) {
	if os.Getuid() != 0 {
		unavailable(t, "network namespaces need root")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		unavailable(t, "no ip: apt-get install iproute2")
	}
	prefix := fmt.Sprintf("shoal%d", os.Getpid())
	hub := prefix + "-hub"
	build(t, prefix)
	self, err := os.Executable()
	must(t, err)
	cmd := exec.Command("ip", append([]string{"netns", "exec", hub, self, "-test.v"}, flags...)...)
	cmd.Env = append(os.Environ(), inHub+"="+prefix, "SHOAL_BINARY="+program)
	cmd.SysProcAttr = endWithParent()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for line := range strings.Lines(string(out)) {
		if strings.Contains(line, "_test.go:") {
			t.Log(strings.TrimSpace(line))
		}
	}
}

// makeIsland creates the namespaces, and deletes them when the test ends.
func makeIsland(t testing.TB, prefix string) {
	t.Helper()
	hub := prefix + "-hub"
	ip := func(args ...string) { t.Helper(); command(t, "", "ip", args...) }
	t.Cleanup(func() { exec.Command("ip", "netns", "del", hub).Run() })
	ip("netns", "add", hub)
	ip("-n", hub, "link", "set", "lo", "up")
	ip("-n", hub, "link", "add", "bridge", "type", "bridge")
	ip("-n", hub, "addr", "add", islandAddr(0)+"/24", "dev", "bridge")
	ip("-n", hub, "link", "set", "bridge", "up")
	for i, name := range []string{"a", "b", "c"} {
		addMachine(t, prefix, name, islandAddr(i+1))
	}
}

// addMachine connects a new namespace to the bridge.
func addMachine(t testing.TB, prefix, name, addr string) {
	t.Helper()
	hub, ns := prefix+"-hub", prefix+"-"+name
	ip := func(args ...string) { t.Helper(); command(t, "", "ip", args...) }
	t.Cleanup(func() { exec.Command("ip", "netns", "del", ns).Run() })
	ip("netns", "add", ns)
	ip("-n", ns, "link", "set", "lo", "up")
	ip("-n", hub, "link", "add", "name", "to-"+name, "type", "veth", "peer", "name", "eth0", "netns", ns)
	ip("-n", hub, "link", "set", "dev", "to-"+name, "master", "bridge", "up")
	ip("-n", ns, "addr", "add", addr+"/24", "dev", "eth0")
	ip("-n", ns, "link", "set", "eth0", "up")
}

// islandAddr returns the address of the clients (0) or of the i-th node.
func islandAddr(i int) string { return fmt.Sprintf("10.83.0.%d", i+1) }

// startIsland starts three nodes in their namespaces, with TLS between them, and waits until they are ready.
func startIsland(t *testing.T, shards int) *island {
	t.Helper()
	i := newIsland(t, shards)
	i.serve()
	return i
}

// newIsland prepares the nodes of startIsland.
func newIsland(t testing.TB, shards int) *island {
	t.Helper()
	dir := t.TempDir()
	_, err := trust.Create(dir, trust.EachOne([]string{islandAddr(1), islandAddr(2), islandAddr(3)}), 90*24*time.Hour)
	must(t, err)
	at := func(name string) string { return filepath.Join(dir, name) }
	c := newCluster(t, 3, shards)
	i := &island{cluster: c, prefix: os.Getenv(inHub)}
	var join []string
	for k, n := range c.nodes {
		n.under = []string{"ip", "netns", "exec", i.prefix + "-" + n.name}
		host := islandAddr(k + 1)
		n.mqtt, n.gossip, n.rpc, n.http = host+":1883", host+":7946", host+":7947", "127.0.0.1:18083"
		n.surface = &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true,
			DialContext: dialIn(filepath.Join("/run/netns", i.prefix+"-"+n.name))}}
		join = append(join, n.gossip)
	}
	for k, n := range c.nodes {
		n.flags = []string{"--join=" + strings.Join(join, ","), "--bootstrap-expect=3", fmt.Sprintf("--shards=%d", shards), "--allow-anonymous"}
		host := islandAddr(k + 1)
		n.flags = append(n.flags, "--cluster-ca="+at("ca.crt"), "--cluster-cert="+at(host+".crt"), "--cluster-key="+at(host+".key"), "--gossip-key-file="+at("gossip.key"))
	}
	return i
}

// dialIn returns a function that connects from inside a network namespace.
func dialIn(namespace string) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (c net.Conn, err error) {
		err = inNamespace(namespace, func() (err error) {
			c, err = (&net.Dialer{}).DialContext(ctx, network, addr)
			return err
		})
		return c, err
	}
}

// inNamespace calls f inside a network namespace. It uses a new thread for each call, which then ends.
func inNamespace(namespace string, f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		file, err := os.Open(namespace)
		if err == nil {
			defer file.Close()
			err = unix.Setns(int(file.Fd()), unix.CLONE_NEWNET)
		}
		if err == nil {
			err = f()
		}
		result <- err
	}()
	return <-result
}

// cut silently drops all packets that one node sends to another, by a wrong MAC address for
// the receiver.
func (i *island) cut(from, to *node) {
	i.neighbour(from, "replace", to, "lladdr", "02:00:00:00:00:fe", "nud", "permanent")
}

// mend reverses cut.
func (i *island) mend(from, to *node) { i.neighbour(from, "del", to) }

func (i *island) neighbour(from *node, verb string, to *node, more ...string) {
	i.t.Helper()
	host, _, _ := net.SplitHostPort(to.mqtt)
	command(i.t, "", "ip", append([]string{"-n", i.prefix + "-" + from.name, "neigh", verb, host, "dev", "eth0"}, more...)...)
}
