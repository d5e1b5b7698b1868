package cluster

import (
	"context"
	"fmt"
	"maps"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// memoryOf is what stored messages take in a node's memory, and what they would
// take if all were there.
func memoryOf(n *testNode) (memory, all int) {
	for _, g := range leader.Replicas(&n.replicas) {
		g.Read(func(m *leader.Machine) {
			s := m.Stats()
			memory += s.MemoryBytes
			all += s.BodyBytes
		})
	}
	return memory, all
}

// within waits until a node keeps its budget.
func within(t testing.TB, n *testNode, budget int) {
	t.Helper()
	eventually(t, n.config.NodeID+" keeps its budget", func() error {
		if memory, all := memoryOf(n); memory > budget {
			return fmt.Errorf("%d of %d bytes in memory, not %d", memory, all, budget)
		}
		return nil
	})
}

// flood publishes n messages of size bytes to topic with many on the way, and
// returns when all are acknowledged. Message i begins with "i ".
func (c *client) flood(topic string, n, size int) {
	c.t.Helper()
	var wg sync.WaitGroup
	var failed atomic.Pointer[error]
	slots := make(chan struct{}, 256)
	for i := range n {
		slots <- struct{}{}
		wg.Add(1)
		payload := fmt.Appendf(nil, "%d ", i)
		payload = append(payload, strings.Repeat("x", size-len(payload))...)
		c.link.Publish(&shoalpb.Message{Topic: topic, Qos: 1, Payload: payload}, func(err error) {
			if err != nil {
				failed.Store(&err)
			}
			<-slots
			wg.Done()
		})
	}
	wg.Wait()
	if err := failed.Load(); err != nil {
		c.t.Fatal(*err)
	}
}

// away opens a session that subscribes filter, and closes its connection. What is published
// from then on is not on its way to the client.
func (c *testCluster) away(node, id, filter string) {
	c.t.Helper()
	x := c.node(node).open(c.t, id, false, 3600)
	x.subscribe(filter, 1)
	c.hangUp(x)
}

// TestQueuesBeyondMemory stores ten times what may be in memory, for sessions
// in two shards that share the messages and one of its own, restarts all nodes
// at once, and gets everything back, in order.
func TestQueuesBeyondMemory(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const budget, n, size = 512 << 10, 4000, 1200
		c := newCluster(t, 3, 2, func(c *Config) { c.QueueMemory = budget })
		ids := []string{c.clientIn(1, "a"), c.clientIn(1, "b"), c.clientIn(2, "c")}
		for i, id := range ids {
			c.away(c.names[i], id, "t")
		}
		p := c.node("n1").open(t, "publisher", true, 0)
		p.flood("t", n, size)
		c.settled() // equal, whatever each has in memory; one replica may have lagged
		for _, x := range c.up() {
			within(t, x, budget)
			if _, all := memoryOf(x); all < 10*budget {
				t.Fatalf("%s has only %d bytes of messages", x.config.NodeID, all)
			}
		}
		c.restartAll()
		for _, x := range c.up() {
			if memory, all := memoryOf(x); memory > budget+2*c.parts*(minDirtyBytes+size) {
				t.Fatalf("%s restored %d of %d bytes", x.config.NodeID, memory, all)
			}
		}
		var clients []*client
		for i, id := range ids {
			clients = append(clients, c.node(c.names[(i+1)%3]).open(t, id, false, 3600))
		}
		for _, x := range clients {
			eventually(t, "drain", func() error {
				if got := len(x.in.payloads()); got < n {
					return fmt.Errorf("got %d of %d", got, n)
				}
				return nil
			})
			for i, payload := range x.in.payloads() {
				if want := fmt.Sprintf("%d ", i); !strings.HasPrefix(payload, want) {
					t.Fatalf("message %d is %.10q", i, payload)
				}
			}
		}
		if n := c.loaded(); n < 2*4000 {
			t.Errorf("only %d messages were read back", n)
		}
		eventually(t, "the queues are empty", func() error {
			for _, x := range c.up() {
				if _, all := memoryOf(x); all > 0 {
					return fmt.Errorf("%s has %d bytes of messages", x.config.NodeID, all)
				}
			}
			return nil
		})
	})
}

// TestRetainedBeyondMemory retains ten times what may be in memory, restarts all nodes
// at once, and reads it: page by page, as a new durable session gets it, and while
// registers change.
func TestRetainedBeyondMemory(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const budget, n, size = 512 << 10, 60, 100 << 10
		c := newCluster(t, 3, 2, func(c *Config) { c.QueueMemory = budget })
		want := map[string]string{}
		for i := range n {
			want[fmt.Sprintf("t/%02d", i)] = fmt.Sprintf("%d ", i) + strings.Repeat("x", size)
		}
		c.node("n1").open(t, "publisher", true, 0).retain(want)
		for _, x := range c.up() {
			within(t, x, budget)
		}
		c.settled() // equal, whatever each has in memory
		c.restartAll()
		for _, x := range c.up() {
			if memory, all := memoryOf(x); memory > budget+2*c.parts*(minDirtyBytes+size) {
				t.Fatalf("%s restored %d of %d bytes", x.config.NodeID, memory, all)
			}
			eventually(t, x.config.NodeID+" has all", func() error { // what its log has comes when there are leaders
				if _, all := memoryOf(x); all < 10*budget {
					return fmt.Errorf("%d bytes of messages", all)
				}
				return nil
			})
		}
		stop := c.churn(20 * time.Millisecond)
		defer stop()
		got, err := c.node("n2").registers("#")
		if err != nil || !maps.Equal(got, want) {
			t.Fatalf("%d registers of %d, or others: %v", len(got), n, err)
		}
		sub := c.node("n3").open(t, "subscriber", false, 3600)
		sub.subscribe("#", 1)
		pub := c.node("n1").open(t, "publisher", true, 0)
		for i := range n { // what a page was about to read leaves the file
			pub.retain(map[string]string{fmt.Sprintf("t/%02d", n-1-i): "new"})
		}
		eventually(t, "the replay", func() error {
			for topic := range want {
				if got := sub.in.payloadsOf(topic); len(got) == 0 || got[len(got)-1] != "new" {
					return fmt.Errorf("%s is %.10q", topic, got)
				}
			}
			return nil
		})
		if c.loaded() == 0 {
			t.Error("no message was read back")
		}
	})
}

// TestPublishersFasterThanDisk: what no file has yet has a bound, however fast clients
// publish.
func TestPublishersFasterThanDisk(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const budget, n, size = 8 << 20, 1000, 100 << 10
		c := newCluster(t, 1, 1, func(c *Config) {
			flush := c.Disk.BeforeSync
			c.QueueMemory, c.Disk.BeforeSync = budget, func(file string) {
				if flush(file); strings.Contains(file, "state") {
					time.Sleep(50 * time.Millisecond)
				}
			}
		})
		c.away("n1", "s", "t")
		ctx, cancel := context.WithCancel(t.Context())
		most := make(chan int)
		go func() {
			high := 0
			for ctx.Err() == nil {
				memory, _ := memoryOf(c.node("n1"))
				high = max(high, memory)
				task.Pause(ctx, time.Millisecond)
			}
			most <- high
		}()
		c.node("n1").open(t, "publisher", true, 0).flood("t", n, size)
		cancel()
		// Twice what a checkpoint is due for, once more while that is being written, and
		// the entries on their way: two of 512 KiB.
		if high := <-most; high > 2*budget+1<<20 {
			t.Errorf("%d MiB were in memory, the budget is %d MiB", high>>20, budget>>20)
		}
	})
}

// restartAll stops all nodes and starts them on what they left.
func (c *testCluster) restartAll() {
	c.t.Helper()
	var wg sync.WaitGroup
	for _, n := range c.up() {
		c.forget(n.config.NodeID)
		wg.Go(func() {
			if err := n.Close(context.Background()); err != nil {
				c.t.Errorf("close %s: %v", n.config.NodeID, err)
			}
		})
	}
	wg.Wait()
	for _, name := range c.names {
		c.start(name)
	}
	c.ready()
}

// BenchmarkMeasureQueueMemory stores a million messages on one node with 64 MiB for queues, and drains them.
func BenchmarkMeasureQueueMemory(b *testing.B) {
	const sessions, each, size = 10, 100_000, 256
	c := newMeasured(b, 1, 6, func(c *Config) { c.QueueMemory = 64 << 20 })
	for i := range sessions {
		c.away("n1", fmt.Sprintf("s%d", i), fmt.Sprintf("t/%d", i))
	}
	before := heaptest.Live()
	start := time.Now()
	var wg sync.WaitGroup
	for i := range sessions {
		p := c.node("n1").open(b, fmt.Sprintf("p%d", i), true, 0)
		wg.Go(func() { p.flood(fmt.Sprintf("t/%d", i), each, size) })
	}
	wg.Wait()
	stored := time.Since(start)
	within(b, c.node("n1"), 64<<20)
	memory, all := memoryOf(c.node("n1"))
	b.Logf("%d messages of %d bytes stored in %v; heap %d MB more, %d of %d MB of messages in memory; resident: %s",
		sessions*each, size, stored, (heaptest.Live()-before)>>20, memory>>20, all>>20, resident())
	start = time.Now()
	c.restartAll()
	eventually(b, "the queues are restored", func() error {
		if _, now := memoryOf(c.node("n1")); now != all {
			return fmt.Errorf("%d bytes of %d", now, all)
		}
		return nil
	})
	b.Logf("restarted in %v, heap %d MB; resident: %s", time.Since(start), heaptest.Live()>>20, resident())
	start = time.Now()
	for i := range sessions {
		c.node("n1").open(b, fmt.Sprintf("s%d", i), false, 3600)
	}
	deadline := time.Now().Add(10 * time.Minute)
	left := 1
	for left > 0 && time.Now().Before(deadline) {
		task.Pause(context.Background(), 10*time.Millisecond)
		_, left = memoryOf(c.node("n1"))
	}
	b.Logf("drained in %v, %d bytes left", time.Since(start), left)
}

// resident is the process's memory by kind, where the system tells.
func resident() string {
	debug.FreeOSMemory()
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return "unknown"
	}
	var kinds []string
	for line := range strings.Lines(string(status)) {
		if strings.HasPrefix(line, "Rss") {
			kinds = append(kinds, strings.Join(strings.Fields(line), " "))
		}
	}
	return strings.Join(kinds, ", ")
}

// loaded is how many messages the nodes that run have read back.
func (c *testCluster) loaded() (n uint64) {
	for _, x := range c.up() {
		for _, g := range leader.Replicas(&x.replicas) {
			g.Read(func(m *leader.Machine) { n += m.MessagesLoaded() })
		}
	}
	return n
}

// churnPace of tests that all run out of memory: each checkpoint is an fsync.
const churnPace = 300 * time.Millisecond

// churn has all nodes write checkpoints and let messages leave memory all the
// time, every pace, until the returned function is called.
func (c *testCluster) churn(pace time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var over sync.WaitGroup
	over.Go(func() {
		for ctx.Err() == nil {
			for _, n := range c.up() {
				for _, g := range n.replicas.All() {
					_ = g.Checkpoints.Write() // fails while raft is being restarted
				}
				n.evictOverBudget()
			}
			task.Pause(ctx, pace)
		}
	})
	return func() { cancel(); over.Wait() }
}

// TestScenarioOutOfMemory is TestScenarioQoS2 with every message out of memory as
// soon as it can be: queues, outboxes and takeovers read the state files.
func TestScenarioOutOfMemory(t *testing.T) {
	skipIfShort(t)
	runCase(t, "3 nodes", func(t *testing.T) {
		testScenarioOutOfMemory(t, 3, []string{"n3"}, []string{"n1"}, []string{"n2"}, []string{"n1", "n2", "n3"})
	})
	runCase(t, "5 nodes", func(t *testing.T) { testScenarioOutOfMemory(t, 5, []string{"n3", "n5"}) })
}

func testScenarioOutOfMemory(t *testing.T, size int, kills ...[]string) {
	c := newCluster(t, 3, 2, func(c *Config) { c.QueueMemory = 1 }).widened(size)
	defer c.churn(20 * time.Millisecond)()
	for round, names := range kills {
		c.lead(1, "n3")
		c.lead(2, "n1")
		c.interrupt(round, 1, 2, names)
	}
	if n := c.loaded(); n == 0 {
		t.Error("no message was read back")
	}
}

// TestDrainThroughTrouble drains a queue that is out of memory while leaders die,
// and while a replica that missed all of it gets it by an install.
func TestDrainThroughTrouble(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const n, size = 6000, 200
		c := newCluster(t, 3, 1, func(c *Config) { c.QueueMemory = 1 })
		c.away("n1", "s", "t")
		c.lead(1, "n2")
		c.kill("n3")
		p := c.node("n1").open(t, "publisher", true, 0)
		p.flood("t", n, size)
		stop := c.churn(20 * time.Millisecond)
		for _, x := range c.up() {
			within(t, x, 1)
		}
		c.start("n3")
		x := c.node("n1").open(t, "s", false, 3600)
		drained := func(part int) {
			t.Helper()
			eventually(t, "drain", func() error {
				if got := len(x.in.payloads()); got < part {
					return fmt.Errorf("got %d of %d", got, part)
				}
				return nil
			})
		}
		drained(n / 4)
		c.kill("n2")
		drained(n / 2)
		c.start("n2")
		drained(n)
		for i, payload := range x.in.payloads() {
			if want := fmt.Sprintf("%d ", i); !strings.HasPrefix(payload, want) {
				t.Fatalf("message %d is %.10q", i, payload)
			}
		}
		stop()
		c.ready()
		if n := c.loaded(); n == 0 {
			t.Error("no message was read back")
		}
	})
}

// BenchmarkMeasureRetainedMemory retains a gigabyte on one node with a tenth of it for memory.
// Then it restarts the node and reads all.
func BenchmarkMeasureRetainedMemory(b *testing.B) {
	const n, size = 10_000, 100 << 10
	c := newMeasured(b, 1, 6, func(c *Config) { c.QueueMemory = n * size / 10 })
	p := c.node("n1").open(b, "publisher", true, 0)
	start := time.Now()
	for i := 0; i < n; i += 100 {
		part := map[string]string{}
		for j := range 100 {
			part[fmt.Sprintf("t/%05d", i+j)] = strings.Repeat("x", size)
		}
		p.retain(part)
	}
	stored := time.Since(start)
	within(b, c.node("n1"), n*size/10)
	b.Logf("%d retained messages of %d KiB stored in %v; heap %d MB; resident: %s", n, size>>10, stored, heaptest.Live()>>20, resident())
	peak := watchAnonymous(b)
	start = time.Now()
	c.restartAll()
	b.Logf("restarted in %v, at most %d MB beside files; heap %d MB; resident: %s", time.Since(start), peak()>>20, heaptest.Live()>>20, resident())
	peak = watchAnonymous(b)
	start = time.Now()
	got := 0
	for at := (session.RetainedCursor{}); !at.Done; {
		done := make(chan error, 1)
		c.node("n1").Retained("#", at, func(page []*shoalpb.Message, next session.RetainedCursor, err error) {
			got, at = got+len(page), next
			done <- err
		})
		if err := <-done; err != nil {
			b.Fatal(err)
		}
	}
	b.Logf("read %d in %v, at most %d MB beside files", got, time.Since(start), peak()>>20)
}

// watchAnonymous looks all the time at what the process has in memory that is no
// mapped file; peak ends it and tells the most there was.
func watchAnonymous(t testing.TB) (peak func() int) {
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	most := make(chan int, 1)
	go func() {
		high := 0
		for ctx.Err() == nil {
			status, _ := os.ReadFile("/proc/self/status")
			for line := range strings.Lines(string(status)) {
				var kb int
				if _, err := fmt.Sscanf(line, "RssAnon: %d kB", &kb); err == nil {
					high = max(high, kb<<10)
				}
			}
			task.Pause(ctx, 5*time.Millisecond)
		}
		most <- high
	}()
	return func() int { cancel(); return <-most }
}
