package peers_test

import (
	"context"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/task"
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

// TestOffsetIsTheSmallestPossible: the time that an answer takes is no difference between two clocks.
func TestOffsetIsTheSmallestPossible(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n, b := clustertest.New(t, "a"), &clock{}
		n.OpenDirectory(nil, nil)
		n.Create(1, "a", "b")
		n.Answer("b", b)
		const now = 1_000_000_000
		var step time.Duration // by which this node's clock moves during the question
		var reads int
		c := peers.NewClocks(n.Peers, &task.ClockHooks{Wall: func() time.Time {
			reads++
			return time.UnixMilli(now).Add(time.Duration(reads-1) * step)
		}})
		for _, tc := range []struct {
			name string
			ms   uint64
			step time.Duration
			want map[string]time.Duration
		}{
			{"equal", now, 0, map[string]time.Duration{"b": 0}},
			{"behind", now - 5000, 0, map[string]time.Duration{"b": -5 * time.Second}},
			{"a slow answer, and the clock may have been equal when it was read", now + 9000, 10 * time.Second, map[string]time.Duration{"b": 0}},
			{"a slow answer, and the clock is ahead anyway", now + 16_000, 10 * time.Second, map[string]time.Duration{"b": 6 * time.Second}},
			{"this node's clock was set back", now, -time.Second, nil},
			{"no answer", 0, 0, nil},
		} {
			b.ms.Store(tc.ms)
			reads, step = 0, tc.step
			if c.Compare(clustertest.Context(t)); !maps.Equal(*c.Offsets.Load(), tc.want) {
				t.Errorf("%s: the offsets are %v, want %v", tc.name, *c.Offsets.Load(), tc.want)
			}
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
		c := peers.NewClocks(n.Peers, &task.ClockHooks{Wall: func() time.Time { return time.UnixMilli(now) }})
		if c.Compare(clustertest.Context(t)); len(*c.Offsets.Load()) != 1 || (*c.Offsets.Load())["b"] != time.Second {
			t.Errorf("the offsets are %v", *c.Offsets.Load())
		}
		if wall := peers.NewClocks(n.Peers, &task.ClockHooks{Wall: func() time.Time { return time.Unix(-1, 0) }}).Wall(); wall != 0 {
			t.Errorf("before 1970 the clock says %d", wall)
		}
	})
}
