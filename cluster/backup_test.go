package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// backup takes a backup at a node, into w.
func (c *testCluster) backup(node string, w io.Writer) {
	c.t.Helper()
	n := c.node(node)
	if _, err := n.Backups.Take(c.t.Context(), w); err != nil {
		c.t.Fatal(err)
	}
}

// restore loads a backup.
func (c *testCluster) restore(file []byte) {
	c.t.Helper()
	c.must(c.restoring(file).Run(c.t.Context()))
}

// restoring returns what restore runs.
func (c *testCluster) restoring(file []byte) *backup.Restore {
	c.t.Helper()
	contents, err := backup.Read(bytes.NewReader(file))
	c.must(err)
	b := c.up()[0].Backups
	slots, retained := b.Slots(c.t.Context())
	r := &backup.Restore{File: bytes.NewReader(file), Contents: contents, Slots: slots, Retained: retained, Progress: func(string) {}}
	r.Load = func(ctx context.Context, shard uint32, load *shoalpb.Load) (*shoalpb.LoadReply, error) {
		var part []byte
		if load != nil {
			if part, err = load.MarshalVT(); err != nil {
				return nil, err
			}
		}
		return b.Load(ctx, shard, part)
	}
	return r
}

// retained returns the retained messages of all shards, and the routes of durable sessions.
func (c *testCluster) retained() string {
	c.t.Helper()
	var list []string
	for id := uint32(1); id <= uint32(c.parts); id++ {
		g := leader.Replica{Replica: c.node(c.leader(id)).replicas.Get(id)}
		g.Read(func(m *leader.Machine) {
			m.Retained().Describe("#", "", m.Clock(), func(r *shoalpb.RegisterInfo) bool {
				list = append(list, fmt.Sprintf("%s has %d bytes", r.Topic, r.Bytes))
				return true
			})
			m.RouteFilters(func(filter string, qos uint8) bool {
				list = append(list, fmt.Sprintf("%s with QoS %d", filter, qos))
				return true
			})
		})
	}
	slices.Sort(list)
	return strings.Join(slices.Compact(list), "\n")
}

// publishers publish to a topic until stop is called. acked returns what was acknowledged so far.
func (c *testCluster) publishers(topic string) (acked func() []string, stop func()) {
	var mu sync.Mutex
	var list []string
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(c.t.Context())
	for _, n := range c.up() {
		pub := n.open(c.t, "load-"+n.config.NodeID, true, 0)
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				payload := fmt.Sprintf("%s-%d", n.config.NodeID, i)
				done := make(chan error, 1)
				pub.link.Publish(message(topic, 1, payload), func(err error) { done <- err })
				if err := <-done; err != nil {
					return // the connection is lost; what was acknowledged counts
				}
				mu.Lock()
				list = append(list, payload)
				mu.Unlock()
			}
		})
	}
	acked = func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(list)
	}
	return acked, func() {
		cancel()
		wg.Wait()
	}
}

// TestBackup takes a backup of three nodes under load, and restores it to one, three and five
// nodes. Nothing is lost that was acknowledged before. A QoS 2 message that got its PUBREC before
// comes once, although its publisher repeats it.
func TestBackup(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		from := newCluster(t, 3, 4)
		subs := []string{"sub-a", "sub-b", "sub-c"}
		for _, id := range subs {
			d := newDevice(from, id)
			d.subscribes("t/#", 2, "n1")
			d.hangUp()
		}
		keeper, expiry := from.node("n2").open(t, "keeper", true, 0), uint64(time.Hour/time.Millisecond)
		for i := range 10 {
			m := message(fmt.Sprint("kept/", i), 1, strings.Repeat("x", i+1))
			m.Retain, m.ExpiryMs = true, &expiry
			done := make(chan error, 1)
			keeper.link.Publish(m, func(err error) { done <- err })
			from.must(wait(t, "retain", done))
		}
		kept := time.Now()
		once := newDevice(from, "once")
		from.must(once.stay("n3"))
		once.stopAt("PUBREC arrives")
		sent := once.publish("t/once", 2, "exactly once")
		eventually(t, "PUBREC", func() error {
			if !once.hasStopped() {
				return errors.New("not yet")
			}
			return nil
		})
		acked, stop := from.publishers("t/load")
		eventually(t, "load", func() error {
			if n := len(acked()); n < 50 {
				return fmt.Errorf("%d messages", n)
			}
			return nil
		})
		before, want := acked(), from.retained()
		left := time.Hour - time.Since(kept) + time.Millisecond // clocks count in milliseconds
		var file bytes.Buffer
		from.backup("n2", &file)
		stop()
		once.hangUp()
		from.settled()
		from.kill(from.names...)
		for _, m := range retainedIn(t, file.Bytes()) {
			if got := time.Duration(*m.ExpiryMs) * time.Millisecond; got > left {
				t.Errorf("%s expires in %v, want %v or less", m.Topic, got, left)
			}
		}

		for _, size := range []struct{ nodes, shards int }{{1, 2}, {3, 6}, {5, 3}} {
			to := newCluster(t, size.nodes, size.shards)
			to.restore(file.Bytes())
			if got := to.retained(); got != want {
				t.Errorf("restored:\n%s\nwant\n%s", got, want)
			}
			again := newDevice(to, "once")
			again.out = []*outgoing{{id: sent.id, qos: 2, topic: sent.topic, payload: sent.payload, sent: true, acked: make(chan struct{})}}
			repeated := again.out[0].acked
			to.must(again.stay("n1"))
			wait(t, "PUBCOMP", repeated)
			for _, id := range subs {
				d := newDevice(to, id)
				d.opened = true // its session must be there
				to.must(d.stay("n1"))
				eventually(t, id+" gets what was acknowledged", func() error { return d.lacks(append(before, sent.payload)) })
			}
			to.settled()
			to.kill(to.names...)
		}
	})
}

// retainedIn returns the retained messages in a backup.
func retainedIn(t *testing.T, file []byte) (list []*shoalpb.Message) {
	t.Helper()
	r, err := backup.NewReader(bytes.NewReader(file))
	for err == nil {
		var b *shoalpb.BackupBlock
		if b, err = r.Next(); err == nil && b.End != nil {
			return list
		}
		for _, x := range b.GetRows().GetRetained() {
			list = append(list, x.Message)
		}
	}
	t.Fatal(err)
	return nil
}

// lacks returns an error if a payload has not come, or the QoS 2 message has come twice.
func (d *device) lacks(want []string) error {
	got, faults := d.payloads()
	count := make(map[string]int)
	for _, payload := range got {
		count[payload]++
	}
	for _, payload := range want {
		if count[payload] != 1 {
			return fmt.Errorf("%q has come %d times", payload, count[payload])
		}
	}
	if len(faults) > 0 {
		return fmt.Errorf("faults: %q", faults)
	}
	return nil
}

// TestBackupWhileShardsAreAdded: all sessions move to new shards after a backup has begun and before it copies anything.
func TestBackupWhileShardsAreAdded(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 1)
		const sessions = 10
		for i := range sessions {
			d := newDevice(c, fmt.Sprint("d", i))
			d.subscribes("t", 1, "n1")
			d.hangUp()
		}
		at, moved, once := make(chan struct{}), make(chan struct{}), sync.Once{}
		c.net.onStep(func(ctx context.Context, _, what string) {
			if what == "hold" {
				once.Do(func() { close(at) })
				<-moved
			}
		})
		counts := make(chan *shoalpb.BackupCounts, 1)
		go func() {
			n, err := c.node("n1").Backups.Take(c.t.Context(), io.Discard)
			if err != nil {
				t.Error(err)
			}
			counts <- n
		}()
		wait(t, "the backup begins", at)
		c.addShards(3)()
		close(moved)
		if n := wait(t, "the backup", counts); n.GetSessions() != sessions {
			t.Errorf("the backup has %d sessions of %d", n.GetSessions(), sessions)
		}
	})
}

// TestSubscribeDuringBackup: while a backup holds the outboxes, new subscriptions do not wait for retained messages that
// have reached their registers, nor for Wills that wait for the end of the hold.
func TestSubscribeDuringBackup(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		ctx, release := context.WithCancel(t.Context())
		defer release()
		held, over := make(chan struct{}), make(chan error, 1)
		go func() {
			over <- c.node(c.leader(1)).Leads.Hold(ctx, 1, func(uint64) error { close(held); return nil })
		}()
		wait(t, "the hold", held)
		dying := c.at("n3").openWith(t, session.OpenRequest{Client: c.clientIn(1, "dying"), ExpirySeconds: 3600, Will: &shoalpb.Will{
			Message: retainedMessage("will", 1, "gone"),
		}}, nil)
		dying.link.Close(session.CloseRequest{})
		eventually(t, "the Will is due", func() (err error) {
			c.shard(1, func(m *shard.Machine) {
				err = errors.New("not yet")
				m.Due(func(shard.Due) bool { err = nil; return false })
			})
			return err
		})
		pub := c.at("n1").open(t, c.clientIn(1, "pub"), true, 3600)
		topic := c.topicIn(2, "kept")
		pub.link.Received(1, false, retainedMessage(topic, 2, "x"), func(error) {})
		eventually(t, "the register has the message", func() error {
			if len(c.retainedIn(2, topic)) == 0 {
				return errors.New("not yet")
			}
			return nil
		})
		for _, filter := range []string{topic, "nothing"} {
			answer := make(chan bool, 1)
			c.node("n2").AnyRetained([]string{filter}, func(some []bool, err error) { answer <- err == nil && some[0] })
			select {
			case some := <-answer:
				if some != (filter == topic) {
					t.Errorf("%s: %v", filter, some)
				}
			case <-time.After(5 * time.Second):
				t.Errorf("a subscription to %s waits for the backup", filter)
			}
		}
		release()
		<-over
	})
}

// onWrite calls do before the first write of more than a head.
type onWrite struct {
	bytes.Buffer
	do func()
}

func (w *onWrite) Write(b []byte) (int, error) {
	if do := w.do; do != nil && w.Len() > 0 {
		w.do = nil
		do()
	}
	return w.Buffer.Write(b)
}

// TestBackupSurvivesNode kills a node that leads shards while they are being sent. The backup has
// all sessions nevertheless.
func TestBackupSurvivesNode(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 3)
		for id := uint32(1); id <= 3; id++ {
			c.lead(id, "n3")
			d := newDevice(c, c.clientIn(id, "sub"))
			d.subscribes("a/#", 1, "n1")
			d.hangUp()
		}
		file := &onWrite{do: func() { c.kill("n3") }}
		c.backup("n1", file)
		contents, err := backup.Read(bytes.NewReader(file.Bytes()))
		if err != nil || contents.Counts.Sessions != 3 {
			t.Errorf("the backup has %+v: %v", contents, err)
		}
		c.start("n3")
		c.ready()
	})
}

// TestBackupLeavesSpace: the disk runs full while a slow receiver reads a backup. The node deletes its
// copies at once. The backup begins again if it still needed them. A cluster that is being restored
// gives no backup.
func TestBackupLeavesSpace(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 2)
		n := c.node("n1")
		copies := func() int {
			files, err := filepath.Glob(filepath.Join(n.config.DataDir, "*.send-*"))
			c.must(err)
			return len(files)
		}
		source := n.Backups.Source
		var full atomic.Bool
		free := source.Free
		source.Free = func() (uint64, error) {
			if full.Load() {
				return 0, nil
			}
			return free()
		}
		until := func(what string, count int) {
			eventually(t, what, func() error {
				if n := copies(); n != count {
					return fmt.Errorf("there are %d copies", n)
				}
				return nil
			})
		}
		file := &onWrite{do: func() {
			until("the copies are there", 2)
			full.Store(true)
			until("the copies are gone", 0)
			full.Store(false)
		}}
		c.backup("n1", file)
		if _, err := backup.Read(bytes.NewReader(file.Bytes())); err != nil {
			t.Error(err)
		}

		part, err := (&shoalpb.Load{Backup: "b"}).MarshalVT()
		c.must(err)
		_, err = n.Backups.Load(t.Context(), 2, part)
		c.must(err)
		if _, err := n.Backups.Take(t.Context(), io.Discard); err == nil || !strings.Contains(err.Error(), "the cluster is being restored") {
			t.Errorf("a backup during a restore: %v", err)
		}
	})
}

// TestBackupRequestsNeedAShard: a request without a group names the directory, which has another kind of state.
func TestBackupRequestsNeedAShard(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		source := newCluster(t, 1, 1).nodes["n1"].Backups.Source
		if err := source.Hold(t.Context(), &shoalpb.HoldRequest{}, nil); !errors.Is(err, raftgroup.ErrNotLeader) {
			t.Errorf("Hold: %v", err)
		}
		if err := source.Copy(t.Context(), &shoalpb.CopyRequest{Term: 2}, nil); !errors.Is(err, raftgroup.ErrNotLeader) {
			t.Errorf("Copy: %v", err)
		}
		if reply := source.AcceptLoad(t.Context(), &shoalpb.LoadRequest{OnlyAsk: true}); !reply.NotLeader {
			t.Errorf("Load: %v", reply)
		}
	})
}
