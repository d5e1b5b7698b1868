package relay

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// mesh has nodes whose names are letters. Links that it does not list refuse connections.
type mesh struct {
	t       *testing.T
	addrs   map[string]string
	routers map[string]*Router
	servers map[string]*grpc.Server
}

// newMesh starts the nodes of links such as "ab bc".
// Connections of class Data to nodes that are not in relays get back what they send.
func newMesh(t *testing.T, links, relays string) *mesh {
	m := &mesh{t: t, addrs: map[string]string{}, routers: map[string]*Router{}, servers: map[string]*grpc.Server{}}
	stack := worldtest.NewNetwork(1).Stack(1)
	listen := func() net.Listener {
		l, err := stack.Listen(":0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l
	}
	echo := listen()
	go func() {
		for c, err := echo.Accept(); err == nil; c, err = echo.Accept() {
			go func() { io.Copy(c, c); c.Close() }()
		}
	}()
	nodes := slices.Compact(slices.Sorted(strings.SplitSeq(strings.ReplaceAll(links, " ", ""), "")))
	listeners := map[string]net.Listener{}
	for _, node := range nodes {
		listeners[node] = listen()
		m.addrs[node] = listeners[node].Addr().String()
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, node := range nodes {
		pool := raftnet.NewPool(raftnet.PoolConfig{
			Resolve: func(to string) ([]string, error) { return []string{m.addrs[to]}, nil },
			Dial: func(ctx context.Context, to string, class raftnet.Class, at string) (net.Conn, error) {
				if !strings.Contains(links, node+to) && !strings.Contains(links, to+node) {
					return nil, errors.New("the link is cut")
				}
				if class == raftnet.Data && !strings.Contains(relays, to) {
					at = echo.Addr().String()
				}
				return stack.Dial(ctx, at)
			},
		})
		r := New(Config{Node: node, Pool: pool, Nodes: func() []string { return nodes }, IsUrgent: func(string) bool { return true }, Log: slog.New(slog.DiscardHandler)})
		s := grpc.NewServer(raftnet.ServerOptions(node, nil, nil)...)
		m.routers[node], m.servers[node] = r, s
		peerpb.RegisterRelayServer(s, r.Server())
		running.Go(func() { r.Run(t.Context()) })
		go s.Serve(listeners[node])
		t.Cleanup(func() { s.Stop(); pool.Close() })
	}
	return m
}

// await waits until a node reports exactly these links.
func (m *mesh) await(node string, want ...Cut) {
	m.t.Helper()
	for end := time.Now().Add(10 * time.Second); !slices.Equal(m.routers[node].Cuts(), want); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			m.t.Fatalf("%s reports %v, want %v", node, m.routers[node].Cuts(), want)
		}
	}
}

func (m *mesh) dial(from, to string) net.Conn {
	m.t.Helper()
	c, err := m.routers[from].Dial(m.t.Context(), to, raftnet.Data, m.addrs[to])
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { c.Close() })
	return c
}

// echoes sends more bytes than the windows of a tunnel hold, and wants the same back.
func (m *mesh) echoes(c net.Conn) {
	m.t.Helper()
	sent, got := make([]byte, 9<<20), make([]byte, 9<<20)
	rand.Read(sent)
	go c.Write(sent)
	if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, sent) {
		m.t.Fatalf("other bytes came back: %v", err)
	}
}

// A way may have several hops.
func TestTunnelOfSeveralHops(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		m := newMesh(t, "ab bc cd", "bc")
		m.await("a", Cut{To: "c", Via: "b"}, Cut{To: "d", Via: "b"})
		m.await("b", Cut{To: "d", Via: "c"})
		m.echoes(m.dial("a", "d"))
	})
}

// When a relay ends, its connections end, and another node takes its place.
func TestRelayEnds(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		m := newMesh(t, "ab ac bd cd bc", "bc")
		var first string
		for ; first == ""; time.Sleep(10 * time.Millisecond) {
			first, _ = m.routers["a"].wayTo("d")
		}
		c := m.dial("a", "d")
		m.servers[first].Stop()
		if _, err := c.Read(make([]byte, 1)); err == nil {
			t.Error("the connection has outlived its relay")
		}
		m.await("a", Cut{To: first}, Cut{To: "d", Via: strings.Trim("bc", first)})
		m.echoes(m.dial("a", "d"))
	})
}

// A relay connects to nodes only, and sends nothing back to a node that it has come from.
func TestRelayRefuses(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		m := newMesh(t, "ab bc cd", "bc")
		m.await("a", Cut{To: "c", Via: "b"}, Cut{To: "d", Via: "b"})
		m.await("b", Cut{To: "d", Via: "c"})
		a := m.routers["a"]
		if _, err := a.Dial(t.Context(), "c", raftnet.Data, m.addrs["a"]); err == nil || !strings.Contains(err.Error(), "not known to be at") {
			t.Errorf("a tunnel to an address that is not the node's: %v", err)
		}
		if _, err := a.sendProbe(t.Context(), "b", "d", []string{"c"}); err == nil {
			t.Error("a probe has passed a node twice")
		}
		if _, err := a.openTunnel(t.Context(), "b", &shoalpb.TunnelFrame{To: "d", Address: m.addrs["d"], Passed: []string{"c", "a"}}); err == nil {
			t.Error("a tunnel has passed a node twice")
		}
	})
}
