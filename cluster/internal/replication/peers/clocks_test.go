package peers_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// clock is a node that tells the time; 0 for a node that does not answer.
type clock struct {
	peerpb.UnimplementedPeerServer
	ms      atomic.Uint64
	cluster atomic.Value
}

func (c *clock) Hello(_ context.Context, r *shoalpb.HelloRequest) (*shoalpb.HelloReply, error) {
	c.cluster.Store(r.ClusterId)
	if c.ms.Load() == 0 {
		return nil, status.Error(codes.Unavailable, "down")
	}
	return &shoalpb.HelloReply{WallMs: c.ms.Load()}, nil
}

// TestClocksAgree: two nodes agree if their clocks differ by a few seconds at most. A node that does
// not answer agrees with nobody.
func TestClocksAgree(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n, b := clustertest.New(t, "a"), &clock{}
		n.Answer("b", b)
		const now = 1_000_000_000
		var step time.Duration // by which this node's clock moves during the question
		var reads int
		c := peers.NewClocks(n.Peers, &peers.ClockHooks{Wall: func() time.Time {
			reads++
			return time.UnixMilli(now).Add(time.Duration(reads-1) * step)
		}})
		for _, tc := range []struct {
			name  string
			ms    uint64
			step  time.Duration
			agree bool
		}{
			{"equal", now, 0, true},
			{"5 s ahead", now + 5000, 0, true},
			{"more", now + 5001, 0, false},
			{"5 s behind", now - 5000, 0, true},
			{"more", now - 5001, 0, false},
			{"a slow answer, and the clock may have been equal when it was read", now + 9000, 10 * time.Second, true},
			{"a slow answer, and the clock is ahead anyway", now + 16_000, 10 * time.Second, false},
			{"this node's clock was set back", now, -time.Second, false},
			{"no answer", 0, 0, false},
		} {
			b.ms.Store(tc.ms)
			reads, step = 0, tc.step
			if agree := c.Agree(clustertest.Context(t), "b"); agree != tc.agree {
				t.Errorf("%s: they agree: %t", tc.name, agree)
			}
		}
		if c.Agree(t.Context(), "nobody") {
			t.Error("a node without an address agrees")
		}
		if id := b.cluster.Load(); id != clustertest.ClusterID {
			t.Errorf("the node was asked for cluster %v", id)
		}
	})
}

// TestOffsets: the metric has the nodes that are up and answer.
func TestOffsets(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := clustertest.New(t, "a")
		n.OpenDirectory(nil, nil)
		n.Create(1, "a", "b", "c", "d")
		const now = 1_000_000_000
		for i, node := range []string{"b", "c", "d"} {
			x := &clock{}
			x.ms.Store([]uint64{now + 1000, 0, now}[i])
			n.Answer(node, x)
		}
		n.Down("d", 1)
		c := peers.NewClocks(n.Peers, &peers.ClockHooks{Wall: func() time.Time { return time.UnixMilli(now) }})
		if c.Compare(clustertest.Context(t)); len(*c.Offsets.Load()) != 1 || (*c.Offsets.Load())["b"] != time.Second {
			t.Errorf("the offsets are %v", *c.Offsets.Load())
		}
		if wall := peers.NewClocks(n.Peers, &peers.ClockHooks{Wall: func() time.Time { return time.Unix(-1, 0) }}).Wall(); wall != 0 {
			t.Errorf("before 1970 the clock says %d", wall)
		}
	})
}
