package relay

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// trio is the nodes a, b and c, each on its own host.
type trio struct {
	net     *worldtest.Network
	routers map[string]*Router
	large   atomic.Int32 // how many large probes have arrived
}

func hostOf(node string) worldtest.Host { return worldtest.Host(node[0]-'a') + 1 }

// newTrio starts the nodes.
func newTrio(t *testing.T) *trio {
	m, nodes := &trio{net: worldtest.NewNetwork(1), routers: map[string]*Router{}}, []string{"a", "b", "c"}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, node := range nodes {
		stack := m.net.Stack(hostOf(node))
		l, err := stack.Listen(":1")
		if err != nil {
			t.Fatal(err)
		}
		pool := raftnet.NewPool(raftnet.PoolConfig{
			Resolve: func(to string) ([]string, error) { return []string{hostOf(to).Addr(1)}, nil },
			Dial: func(ctx context.Context, _ string, _ raftnet.Class, at string) (net.Conn, error) {
				return stack.Dial(ctx, at)
			},
		})
		all := func() []string { return nodes }
		r := New(Config{Node: node, Pool: pool, Nodes: all, Voters: all, IsUrgent: func(string) bool { return false }, Log: slog.New(slog.DiscardHandler)})
		s := grpc.NewServer(append(raftnet.ServerOptions(node, nil, nil), grpc.ChainUnaryInterceptor(
			func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
				q := request.(*shoalpb.ProbeRequest)
				if len(q.Padding) > 0 {
					m.large.Add(1)
				}
				return handle(ctx, q)
			}))...)
		peerpb.RegisterRelayServer(s, r.Server())
		m.routers[node] = r
		running.Go(func() { r.Run(t.Context()) })
		go s.Serve(l)
		t.Cleanup(func() { s.Stop(); pool.Close() })
	}
	return m
}

// narrow makes the links between a and some nodes lose large packets, and waits until even idle nodes have noticed.
func (m *trio) narrow(others ...string) {
	for _, node := range others {
		m.net.Narrow(hostOf("a"), hostOf(node), 1500)
		m.net.Narrow(hostOf(node), hostOf("a"), 1500)
	}
	time.Sleep(idleCheckInterval + 15*time.Second)
}

// Only the node behind narrow links has a majority against it.
func TestNarrowLinksBlameOneNode(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		m := newTrio(t)
		m.narrow("b", "c")
		for node, r := range m.routers {
			if from := r.UnreachableFrom(); (len(from) == 2) != (node == "a") {
				t.Errorf("%s is unreachable from %v", node, from)
			}
		}
	})
}

// Idle links get few large probes, and busy ones no more than they get small ones.
func TestCostOfLargeProbes(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		m := newTrio(t)
		time.Sleep(10*idleCheckInterval + time.Second)
		if got := m.large.Swap(0); got > 6*11 || got < 6*9 {
			t.Errorf("%d large probes on six idle links in ten intervals", got)
		}
		for range 1000 {
			m.routers["a"].NoteSent(nil, largeMessageBytes)
			time.Sleep(slowProbeInterval / 100)
		}
		if got := m.large.Load(); got > 2*11+6 || got < 2*9 {
			t.Errorf("%d large probes on two busy links in ten intervals", got)
		}
	})
}
