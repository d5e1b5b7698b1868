package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/shoalmq/shoal/broker/listener"
)

// logTailBytes is how much of each node's log is printed when a test fails.
const logTailBytes = 6 << 10

// cluster contains the nodes of a test, each a process on loopback. Only the test's goroutine
// may call its methods.
type cluster struct {
	t     testing.TB
	dir   string // contains the data directory and the log of each node
	nodes []*node
	// endsWithTest is true once end is registered as a cleanup of the test.
	endsWithTest bool
	// balancers and access say how clients reach nodes that run elsewhere, such as in
	// Kubernetes.
	balancers []string
	access    *access
}

// newCluster prepares a cluster of nodes named "a", "b" and so on, but does not start them.
// The test may first change their flags, data directories and programs. Then it calls serve.
func newCluster(t testing.TB, size, shards int) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: t.TempDir()}
	var join []string
	for i := range size {
		join = append(join, c.plan(string(rune('a'+i))).gossip)
	}
	for _, n := range c.nodes {
		n.flags = []string{fmt.Sprintf("--bootstrap-expect=%d", size), fmt.Sprintf("--shards=%d", shards)}
		if size > 1 { // a single node with --join would wait for others
			n.flags = append(n.flags, "--join="+strings.Join(join, ","))
		}
	}
	return c
}

// plan adds a node with its own ports, data directory and log.
func (c *cluster) plan(name string) *node {
	c.t.Helper()
	n := &node{t: c.t, name: name, dir: filepath.Join(c.dir, name), surface: httpClient}
	for _, addr := range []*string{&n.mqtt, &n.http, &n.gossip, &n.rpc} {
		*addr = unusedAddr(c.t)
	}
	var err error
	n.log, err = os.Create(filepath.Join(c.dir, name+".log"))
	must(c.t, err)
	c.nodes = append(c.nodes, n)
	return n
}

// unusedAddr returns an address of loopback on which nobody listens.
func unusedAddr(t testing.TB) string {
	t.Helper()
	port, err := listener.UnusedPort()
	must(t, err)
	return fmt.Sprintf("127.0.0.1:%d", port)
}

// serve starts the nodes that do not run, thaws frozen nodes, and waits until all are ready.
func (c *cluster) serve() *cluster {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.running() && n.frozen {
			n.thaw()
		}
	}
	c.start()
	c.awaitReady()
	return c
}

// start starts the nodes that do not run, and does not wait for them. The first call also
// registers the cleanup that ends the nodes. It runs before the cleanups that the test has
// registered earlier, so disks and networks are still there.
func (c *cluster) start() {
	c.t.Helper()
	if !c.endsWithTest {
		c.endsWithTest = true
		c.t.Cleanup(c.end)
	}
	for _, n := range c.nodes {
		if !n.running() {
			n.start()
		}
	}
}

// failIfEnded fails the test if a node has ended by itself.
func (c *cluster) failIfEnded() {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.running() {
			n.ifEnded(func(err error) { c.t.Fatalf("node %s has ended by itself: %v", n.name, err) })
		}
	}
}

// kill kills these nodes at the same time, and then waits until all have ended.
func (c *cluster) kill(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		n.signal(syscall.SIGKILL)
	}
	for _, n := range nodes {
		n.wait()
	}
}

// end kills all nodes. If a node has ended by itself, the test fails. If the test has failed,
// end prints the logs.
func (c *cluster) end() {
	for _, n := range c.nodes {
		if !n.running() {
			continue
		}
		n.ifEnded(func(err error) { c.t.Errorf("node %s has ended by itself: %v", n.name, err) })
		n.process.Process.Kill()
		n.wait()
	}
	if c.t.Failed() {
		c.showLogs()
	}
	for _, n := range c.nodes {
		n.log.Close()
	}
}

func (c *cluster) showLogs() {
	keep, err := os.MkdirTemp("", "shoal-e2e-logs-")
	if err != nil {
		c.t.Log(err)
		return
	}
	for _, n := range c.nodes {
		tail := n.tail(logTailBytes)
		c.t.Logf("the end of %s:\n%s", n.keepLog(keep), tail)
	}
}

// addrs returns the MQTT addresses of all nodes.
func (c *cluster) addrs() []string {
	if c.balancers != nil {
		return c.balancers
	}
	var addrs []string
	for _, n := range c.nodes {
		addrs = append(addrs, n.mqtt)
	}
	return addrs
}

// byName returns the node with this name.
func (c *cluster) byName(name string) *node {
	for _, n := range c.nodes {
		if n.name == name {
			return n
		}
	}
	c.t.Fatalf("no node %q", name)
	return nil
}

// home waits until a client is connected, and returns its node.
func (c *cluster) home(client string) *node {
	c.t.Helper()
	var list struct {
		Items []struct {
			Node string `json:"node"`
		} `json:"items"`
	}
	eventually(c.t, client+" is connected", func() error {
		err := c.nodes[0].read("/api/v1/clients?client="+client, &list)
		if err == nil && len(list.Items) != 1 {
			err = fmt.Errorf("%d connections", len(list.Items))
		}
		return err
	})
	return c.byName(list.Items[0].Node)
}

// leader waits until a group has a leader, and returns its node.
func (c *cluster) leader(group string) *node {
	c.t.Helper()
	var name string
	eventually(c.t, "leader of "+group, func() error {
		for _, n := range c.nodes {
			if !n.running() || n.frozen {
				continue
			}
			s, err := n.status()
			if err != nil {
				return err
			}
			for _, g := range s.Groups {
				if g.Group == group && g.State == "Leader" {
					name = n.name
					return nil
				}
			}
		}
		return errors.New("nobody leads it")
	})
	return c.byName(name)
}
