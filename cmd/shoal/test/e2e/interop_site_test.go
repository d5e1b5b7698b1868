package e2e

import (
	"fmt"
	"net"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"
)

// site is a broker behind a balancer, as one program sees it.
type site struct {
	protocol protocol
	balancer *balancer
	direct   string // the MQTT address of a node that does not fail
	// fail ends the connection of the program, which leads to this backend of the balancer.
	fail func(backend int)
}

// mosquittoSite starts Mosquitto. Its failure only cuts the program's connection.
func mosquittoSite(t *testing.T, p protocol) *site {
	if _, err := exec.LookPath("/usr/sbin/mosquitto"); err != nil {
		requireTools(t, "mosquitto") // startMosquitto would skip the test
	}
	// With its default of 20, Mosquitto drops what a client publishes beyond that many.
	config, ws := "max_inflight_messages 1000\nset_tcp_nodelay true\n", unusedAddr(t)
	if p.scheme == "ws" {
		_, port, _ := net.SplitHostPort(ws)
		config += fmt.Sprintf("listener %s 127.0.0.1\nprotocol websockets\nsocket_domain ipv4\n", port)
	}
	direct := startMosquitto(t, config)
	b := startBalancer(t, []string{map[string]string{"mqtt": direct, "ws": ws}[p.scheme]})
	return &site{p, b, direct, func(int) { b.cut() }}
}

// shoalSite starts three nodes with default settings. Its failure kills the program's node.
func shoalSite(t *testing.T, p protocol) *site {
	const defaultShards = 6
	c := newCluster(t, 3, defaultShards)
	backends := c.addrs()
	if p.scheme == "ws" {
		for i, n := range c.nodes {
			backends[i] = unusedAddr(t)
			n.flags = append(n.flags, "--ws-addr="+backends[i])
		}
	}
	c.serve().awaitPreferredLeaders() // so the killed node leads some shards
	return &site{p, startBalancer(t, backends), c.nodes[2].mqtt, func(backend int) { c.nodes[backend].kill() }}
}

// url is the address that a user would give to the program. It has no path, so a WebSocket
// client uses its default.
func (s *site) url() string { return s.protocol.scheme + "://" + s.balancer.addr }

// failDuring starts traffic, and makes the broker fail when the program has received that many
// bytes of it. What is sent after them in either direction is lost, as in the buffers of a
// machine that dies. So the failure always interrupts exchanges, at any speed.
func (s *site) failDuring(t *testing.T, bytes int, traffic func()) {
	t.Helper()
	stalled := s.balancer.stallAfter(bytes)
	traffic()
	select {
	case backend := <-stalled:
		s.fail(backend)
	case <-time.After(patience):
		t.Fatalf("the program has not received %d bytes", bytes)
	}
}

// balancer forwards each TCP connection to the first backend that accepts it, in place of a
// Kubernetes Service.
type balancer struct {
	addr     string
	backends []string

	mu      sync.Mutex
	links   []*balancedLink
	budget  int      // bytes that clients get before a link stalls
	stalled chan int // receives the backend of the link that stalls; nil if none is to stall
}

type balancedLink struct {
	client, server net.Conn
	backend        int
	isStalled      bool // guarded by the balancer's mu
}

func (l *balancedLink) close() {
	l.client.Close()
	l.server.Close()
}

func startBalancer(t *testing.T, backends []string) *balancer {
	ln, err := net.Listen("tcp", unusedAddr(t))
	must(t, err)
	b := &balancer{addr: ln.Addr().String(), backends: slices.Clone(backends)}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			b.connect(client)
		}
	})
	t.Cleanup(func() {
		ln.Close()
		wg.Wait()
		b.cut()
	})
	return b
}

func (b *balancer) connect(client net.Conn) {
	for i, addr := range b.backends {
		server, err := net.Dial("tcp", addr)
		if err != nil {
			continue
		}
		l := &balancedLink{client: client, server: server, backend: i}
		b.mu.Lock()
		b.links = append(b.links, l)
		b.mu.Unlock()
		go b.forward(l, client, server)
		go b.forward(l, server, client)
		return
	}
	client.Close()
}

func (b *balancer) forward(l *balancedLink, from, to net.Conn) {
	defer l.close()
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		if _, err := to.Write(buf[:b.allow(l, to == l.client, n)]); err != nil {
			return
		}
	}
}

// allow returns how many of n bytes are forwarded.
func (b *balancer) allow(l *balancedLink, toClient bool, n int) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case l.isStalled:
		return 0
	case !toClient || b.stalled == nil:
		return n
	case n <= b.budget:
		b.budget -= n
		return n
	}
	b.stalled <- l.backend
	b.stalled, l.isStalled = nil, true
	return b.budget
}

// stallAfter makes a link discard everything after clients have received that many more bytes.
func (b *balancer) stallAfter(bytes int) <-chan int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.budget, b.stalled = bytes, make(chan int, 1)
	return b.stalled
}

// cut closes all connections.
func (b *balancer) cut() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.links {
		l.close()
	}
}

// connections returns how many connections clients have made.
func (b *balancer) connections() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.links)
}
