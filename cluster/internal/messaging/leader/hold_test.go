package leader

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// secondShard is the leader of shard 2. It answers for the first commands, as many as the test allows.
type secondShard struct {
	peerpb.UnimplementedPeerServer
	arrived, allowed atomic.Uint64 // highest numbers
}

func (s *secondShard) Append(stream grpc.BidiStreamingServer[shoalpb.AppendRequest, shoalpb.AppendReply]) error {
	for {
		r, err := stream.Recv()
		if err != nil {
			return err
		}
		b := &shoalpb.Batch{}
		if err := b.UnmarshalVT(r.Batch); err != nil {
			return err
		}
		last := b.First + uint64(len(b.Commands)) - 1
		for s.arrived.Store(last); s.allowed.Load() < last; {
			if task.Pause(stream.Context(), time.Millisecond); stream.Context().Err() != nil {
				return stream.Context().Err()
			}
		}
		if err := stream.Send(&shoalpb.AppendReply{Answer: &shoalpb.BatchAnswer{Last: last}}); err != nil {
			return err
		}
	}
}

// TestHold: a backup copies one shard after the other. A message that is on its way between two shards must be in one
// of the copies. So the copies begin when all earlier messages have arrived, and what is sent meanwhile stays in the
// outbox, also when it has arrived.
func TestHold(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, func(x *rig, _ *Config) { x.shards = 2 })
		b := &secondShard{}
		x.Answer("b", b)
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		entries := func() (n int) {
			x.g.Read(func(m *Machine) { m.SentToShards(func(_ uint32, first, next uint64) { n += int(next - first) }) })
			return n
		}
		id := uint32(0)
		publish := func() {
			id++
			m := &shoalpb.Message{Topic: "t", Qos: 2}
			x.send("a", &shoalpb.Command{Received: &shoalpb.Received{
				Client: "c", Conn: conn, Id: id, Hash: MessageHash(m), Message: m, Targets: []*shoalpb.Target{{Group: 2}},
			}})
		}
		publish()
		ctx, release := context.WithCancel(clustertest.Context(t))
		defer release()
		ready, over := make(chan uint64, 1), make(chan error, 1)
		var holding sync.WaitGroup
		holding.Go(func() {
			over <- x.leads.Hold(ctx, 1, func(term uint64) error { ready <- term; return nil })
		})
		defer holding.Wait()
		clustertest.Eventually(t, "the message arrives", func() bool { return b.arrived.Load() > 0 })
		if len(ready) > 0 {
			t.Error("the copies begin while a message is on its way")
		}
		b.allowed.Store(1)
		if term := <-ready; term == 0 || entries() != 0 {
			t.Errorf("in term %d, %d messages are in the outbox", term, entries())
		}
		b.allowed.Store(3)
		publish()
		publish()
		s := x.leads.serving(1).outboxes.senderFor(&shoalpb.Target{Group: 2})
		clustertest.Eventually(t, "both have arrived", func() bool {
			s.answers.mu.Lock()
			defer s.answers.mu.Unlock()
			return s.answers.answered == 3
		})
		for range 10 { // the leader would have had time to remove them
			x.open("a", &shoalpb.Open{Client: "other"})
		}
		if n := entries(); n != 2 {
			t.Errorf("%d messages are in the outbox, and 2 were sent", n)
		}
		release()
		if err := <-over; err != nil {
			t.Error(err)
		}
		clustertest.Eventually(t, "the outbox is empty", func() bool { return entries() == 0 })

		failed := errors.New("no disk space")
		if err := x.leads.Hold(clustertest.Context(t), 1, func(uint64) error { return failed }); err != failed {
			t.Errorf("the copy fails: %v", err)
		}
		if n := x.leads.serving(1).outboxes.backupHolds.Load(); n != 0 {
			t.Errorf("%d backups still hold the outbox", n)
		}
		if err := x.leads.Hold(t.Context(), 2, nil); !errors.Is(err, raftgroup.ErrNotLeader) {
			t.Errorf("a shard that another node leads: %v", err)
		}
	})
}
