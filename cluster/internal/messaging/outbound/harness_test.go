//test:package slow

package outbound

import (
	"context"
	"log/slog"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// idle returns the streams of boot 7 of node a. They are not started, so they send only what
// the test takes from them. Shard 1 has all sessions.
func idle(t *testing.T) *Streams { return idleUntil(t.Context()) }

// idleSource returns the stream of idle to shard 1.
func idleSource() *source { return idleUntil(context.Background()).Source(1) }

func idleUntil(ctx context.Context) *Streams {
	replicas := &raftgroup.Replicas{}
	view := routing.New("a", replicas, routing.Config{CacheBytes: 1 << 20})
	p := streams(ctx, replicas, peers.New("a", nil, replicas, view, nil, nil), 7)
	p.slots.shards.Store((*[directory.Slots]uint32)(slices.Repeat([]uint32{1}, directory.Slots)))
	return p
}

// wired returns the streams of boot 1 of node a, which has a lease and a copy of the directory: two
// shards, and the nodes b and c.
func wired(t *testing.T) (*Streams, *clustertest.Node) {
	n := clustertest.New(t, "a")
	n.OpenDirectory(nil, nil)
	n.Create(2, "a", "b", "c")
	n.HoldLease()
	p := streams(t.Context(), &n.Replicas, n.Peers, 1)
	t.Cleanup(p.Tasks.Wait)
	return p, n
}

func streams(ctx context.Context, replicas *raftgroup.Replicas, p *peers.Peers, boot uint64) *Streams {
	return NewStreams(&Node{
		Config: Config{Tasks: task.NewSet(ctx), Log: slog.New(slog.DiscardHandler), Space: &disks{}},
		View:   p.View(), Replicas: replicas, Peers: p,
		Events:  event.New("a"),
		Dropped: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "dropped"}, []string{"reason"}),
	}, boot, 2, func(uint32, uint64) {}, func() {})
}

// disks says which shards have no disk space.
type disks struct{ full []uint32 }

func (d *disks) IsFull(group uint32) bool { return slices.Contains(d.full, group) }
func (d *disks) AnyFull() bool            { return len(d.full) > 0 }

// dropped is how many messages were dropped for a reason.
func (p *Streams) dropped(t *testing.T, reason string) int {
	t.Helper()
	return clustertest.Counted(t, p.N.Dropped, reason)
}

// qos1 is a QoS 1 message.
func qos1(topic string) *shoalpb.Message { return &shoalpb.Message{Topic: topic, Qos: 1} }

// topics are those of a list of messages.
func topics(list []*shoalpb.Message) (all string) {
	for _, m := range list {
		all += m.Topic
	}
	return all
}
