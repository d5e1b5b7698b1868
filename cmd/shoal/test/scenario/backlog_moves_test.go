package scenario_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	"github.com/shoalmq/shoal/storage/storagetest"
)

// longQueue is a cluster in which the client "app" is away, with a queue in many files.
type longQueue struct {
	*servertest.Cluster
	t    *testing.T
	sent int
}

func newBacklog(t *testing.T, nodes, readings int, flags ...string) *longQueue {
	b := &longQueue{Cluster: newCluster(t, nodes, flags...), t: t}
	b.Tails = servertest.TinyTails
	leaveSubscribed(startAll(b.Cluster)[0], "app", "t/#")
	b.publish("t", readings)
	return b
}

// node returns one that runs.
func (b *longQueue) node() *node { return b.Processes()[0] }

func (b *longQueue) publish(topic string, readings int) {
	b.t.Helper()
	m := newMeter(b.node(), topic, 60)
	if m.sent, m.answered = b.sent, b.sent; !m.publish(readings) {
		b.t.Fatal("the publisher has to wait")
	}
	b.sent = m.sent
	m.conn.Disconnect()
}

// trimLog writes more entries than the log keeps, so that new replicas need the files.
func (b *longQueue) trimLog() {
	c := b.node().Dial(packet.V5)
	c.Connect()
	for range 4200 {
		c.Write(&packet.Publish{Topic: []byte("filler"), QoS: 1, Retain: true, PacketID: 1})
		_, err := c.Receive(time.Minute)
		must(err)
	}
	c.Disconnect()
	time.Sleep(untilCheckpoint)
}

func (b *longQueue) start(m *servertest.Machine) {
	b.t.Helper()
	p, err := m.Start()
	must(err)
	servertest.Eventually(b.t, "ready", p.Ready)
}

func (b *longQueue) add(name string) *servertest.Machine {
	m := b.AddMachine()
	m.Name = name
	b.start(m)
	return m
}

// awaitReplicas waits until the first shard has working replicas on these nodes, and no others.
func (b *longQueue) awaitReplicas(nodes ...string) {
	b.t.Helper()
	servertest.Eventually(b.t, fmt.Sprint("replicas on ", nodes), func() error {
		time.Sleep(time.Second)
		list := b.node().Node().Overview(b.t.Context()).Shards[0].Replicas
		if len(list) != len(nodes) || slices.ContainsFunc(list, func(r report.Replica) bool {
			return !slices.Contains(nodes, r.Node) || r.Change != "" || r.Behind > 0 || r.State == "unknown"
		}) {
			return fmt.Errorf("%+v", list)
		}
		return nil
	})
}

// grownBacklog returns a backlog that nodes b and c have copied from node a.
func grownBacklog(t *testing.T, readings int, flags ...string) *longQueue {
	b := newBacklog(t, 1, readings, flags...)
	b.trimLog()
	b.add("b")
	b.add("c")
	b.awaitReplicas("a", "b", "c")
	return b
}

// expectAllFrom adds readings, checks that a node has all files, and reads the whole queue.
func (b *longQueue) expectAllFrom(m *servertest.Machine) {
	b.t.Helper()
	b.publish("t", 50)
	time.Sleep(untilCheckpoint)
	if got, want := backlogFileBytes(m.Process()), backlogFileBytes(b.node()); got == 0 || got != want {
		b.t.Fatalf("%s has files of %d bytes, want %d", m, got, want)
	}
	expectReadings(b.t, m.Process(), "app", 0, b.sent)
}

// TestOperationsBesideABacklog varies TestDrainBesideABacklog.
//
//test:long
func TestOperationsBesideABacklog(t *testing.T) {
	skipIfShort(t)
	for name, operate := range map[string]func(*testing.T) *longQueue{
		"more nodes and a new disk": func(t *testing.T) *longQueue {
			b := grownBacklog(t, 400)
			b.Machine(2).Kill()
			b.Machine(2).Wipe()
			b.start(b.Machine(2))
			b.awaitReplicas("a", "b", "c")
			return b
		},
		"repair": func(t *testing.T) *longQueue {
			b := grownBacklog(t, 400, "--repair-after=30s")
			b.add("d")
			b.Machine(0).PowerOff()
			b.awaitReplicas("b", "c", "d")
			return b
		},
		"rolling restart": func(t *testing.T) *longQueue {
			b := newBacklog(t, 3, 400)
			for _, m := range b.Machines() {
				must(m.Stop())
				b.publish("t", 100)
				b.start(m)
				b.awaitReplicas("a", "b", "c")
			}
			return b
		},
		"more shards": func(t *testing.T) *longQueue {
			b := newBacklog(t, 1, 400)
			expectOutput(t, b.node(), "", "cluster", "shards", "--count=4")
			eventually(t, "the slots are even", func() bool {
				b.publish("t", 5)
				time.Sleep(time.Second)
				return b.node().Node().Status().Placement[0].Slots == 256
			})
			return b
		},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				b := operate(t)
				b.expectAllFrom(b.Machine(len(b.Machines()) - 1))
			})
		})
	}
}

// TestDrainBesideABacklog: a copy that takes longer than all timeouts of moves shows its progress, and goes on after
// a restart of its node.
func TestDrainBesideABacklog(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		b := grownBacklog(t, 2500)
		a, d := b.node(), b.add("d")
		mend := storagetest.WatchFlushes(filepath.Join(d.Disk.Dir(), filepath.Base(filepath.Dir(partFiles(a)[0]))), func(string, *os.File) func() {
			time.Sleep(200 * time.Millisecond)
			return func() {}
		})
		printed := make(chan string, 1)
		go func() {
			out, err := shoal(a, "cluster", "drain", "b", "--wait")
			printed <- fmt.Sprint(out, err)
		}()
		time.Sleep(40 * time.Second)
		eventually(t, "half is copied", func() bool {
			time.Sleep(time.Second)
			return len(partFiles(d.Process())) > 130
		})
		expectOutput(t, a, " to d: 128 of ", "cluster", "members")
		expectOutput(t, a, "Node d copies the long queues of shard-1", "health")
		d.Kill()
		time.Sleep(15 * time.Second)
		mend()
		b.start(d)
		if out := <-printed; !strings.Contains(out, "copy of shard-1 from ") || !strings.Contains(out, "d is down") || !strings.HasSuffix(out, "done\n<nil>") {
			t.Fatalf("drain prints:\n%s", out)
		}
		b.awaitReplicas("a", "c", "d")
		if copied, all := shardMetric(d.Process(), "shoal_backlog_copied_bytes_total"), backlogFileBytes(a); copied == 0 || copied > all/2 {
			t.Errorf("%d of %d bytes were copied after the restart", copied, all)
		}
		b.expectAllFrom(d)
	})
}

// TestRecoveryKeepsABacklog recovers onto a disk without the shard. Each of the others has lost another file.
func TestRecoveryKeepsABacklog(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		b := newBacklog(t, 3, 400)
		d := b.add("d")
		time.Sleep(untilCheckpoint)
		b.publish("t", 100) // only in the log
		time.Sleep(time.Second)
		asked := b.node()
		must(os.Truncate(partFiles(b.Process(0))[3], 10))
		must(os.Truncate(partFiles(b.Process(1))[5], 10))
		for _, m := range b.Machines() {
			m.Kill()
		}
		expectOutput(t, asked, "Kept: shard-1", "cluster", "recover", "--force", "--data-dir", d.Disk.Dir(), "--other", b.Machine(0).Disk.Dir(), "--other", b.Machine(1).Disk.Dir())
		b.start(d)
		b.expectAllFrom(d)
	})
}
