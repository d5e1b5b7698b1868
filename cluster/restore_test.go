package cluster

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRestoreAfterShardsWereAdded: a client deletes a retained message after a restore, its topic moves to a new
// shard, and the same file is restored again. The message stays deleted.
func TestRestoreAfterShardsWereAdded(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		retain := func(c *testCluster, payload string) {
			x := c.node("n1").open(t, "pub", true, 0)
			for _, topic := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
				done := make(chan error, 1)
				x.link.Publish(retainedMessage(topic, 1, payload), func(err error) { done <- err })
				c.must(wait(t, "retain", done))
			}
			c.hangUp(x)
		}
		from, file := newCluster(t, 1, 1), &bytes.Buffer{}
		retain(from, "x")
		from.backup("n1", file)
		to := newCluster(t, 1, 1)
		to.restore(file.Bytes())
		retain(to, "")
		to.addShards(2)()
		to.restore(file.Bytes())
		if got := to.retained(); got != "" {
			t.Errorf("the cluster has\n%s", got)
		}
	})
}

// TestRestoreWaitsForAllNodes: the directory's entries do not reach one node. A restore does not end while that node has
// a lease and lacks the subscription.
func TestRestoreWaitsForAllNodes(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		from, file := newCluster(t, 1, 1), &bytes.Buffer{}
		d := newDevice(from, "sub")
		d.subscribes("t", 1, "n1")
		d.hangUp()
		from.backup("n1", file)
		to := newCluster(t, 3, 1)
		to.lead(0, "n1")
		to.lead(1, "n1")
		late, held := to.node("n3"), make(chan struct{})
		defer close(held)
		to.net.filter(func(m raftnet.Message) (wait <-chan struct{}, drop bool) {
			if m.Group == 0 && m.To == string(late.self) && m.Kind == raftnet.KindAppend {
				return held, false
			}
			return nil, false
		})
		to.restore(file.Bytes())
		if late.view.Lease.IsValid() && len(late.view.Routes.Match("t").Shards) == 0 {
			t.Error("a node would acknowledge a message without the restored subscription")
		}
	})
}

// TestBackupAtWrongClock: the clock of the node that writes a backup is a day behind. The messages are not older for that.
func TestBackupAtWrongClock(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c, file := newTimed(t, 3, 1), &bytes.Buffer{}
		c.time.pass(48 * time.Hour)
		c.time.set("n1", -24*time.Hour)
		c.backup("n1", file)
		contents, err := backup.Read(bytes.NewReader(file.Bytes()))
		c.must(err)
		begin := contents.Shards[0].Begin
		if age := time.Duration(int64(c.node("n2").clocks.Wall())-begin.AtMs) * time.Millisecond; age.Abs() > clockSlack {
			t.Errorf("the backup is %v old", age)
		}
	})
}

// TestPublishDuringRestore: at no node and at no step of a restore can a message without a client pass a subscription that is
// still to come. Directly after the restore, it is accepted.
func TestPublishDuringRestore(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		from, file := newCluster(t, 1, 1), &bytes.Buffer{}
		d := newDevice(from, "sub")
		d.subscribes("t", 1, "n1")
		d.hangUp()
		from.backup("n1", file)
		to := newCluster(t, 3, 2)
		to.lead(1, "n1")
		to.lead(2, "n1") // so the others have to ask
		r, refused := to.restoring(file.Bytes()), 0
		load := r.Load
		r.Load = func(ctx context.Context, shard uint32, l *shoalpb.Load) (*shoalpb.LoadReply, error) {
			for _, n := range to.up() {
				if l.GetSource() == 0 && l != nil { // the restore begins or ends
					break
				}
				for _, err := range []error{
					n.Publish(ctx, &shoalpb.Message{Topic: "t", Qos: 1, Payload: []byte("during")}),
					n.ClearRetained(ctx, []string{"t"}),
				} {
					if refused++; !errors.Is(err, backup.ErrRestoring) {
						t.Fatalf("%s answers %v", n.config.NodeID, err)
					}
				}
			}
			return load(ctx, shard, l)
		}
		to.must(r.Run(t.Context()))
		if refused == 0 {
			t.Error("nothing was published")
		}
		for _, name := range to.names {
			to.must(to.node(name).Publish(t.Context(), &shoalpb.Message{Topic: "t", Qos: 1, Payload: []byte(name)}))
		}
		to.shard(to.node("n1").view.ShardOf("sub"), func(m *shard.Machine) {
			if queued := m.Stats().Queued; queued != 3 {
				t.Errorf("%d messages are queued, want 3", queued)
			}
		})
	})
}
