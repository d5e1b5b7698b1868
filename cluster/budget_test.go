package cluster

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// leaveSession makes a session whose client has gone. It subscribes to topic.
func (c *testCluster) leaveSession(id, topic string) {
	x := c.up()[0].open(c.t, id, true, 3600)
	x.subscribe(topic, 1)
	c.hangUp(x)
}

// flood publishes messages to the session in a shard, a hundred at a time. It lets the shard borrow room before each
// hundred: with limits as low as those of tests, a burst would be faster than the leader.
func (c *testCluster) flood(id uint32, topic string, messages int, most uint64) {
	c.t.Helper()
	p := c.up()[0].open(c.t, "publisher", true, 0)
	for range messages / 100 {
		eventually(c.t, "the shard has a budget", func() (err error) {
			c.shard(id, func(m *shard.Machine) {
				if u := m.QueueUsage(); u.Budget < min(most, u.Used*3/2) {
					err = fmt.Errorf("%+v", u)
				}
			})
			return err
		})
		var sent []<-chan error
		for i := range 100 {
			sent = append(sent, p.publishing(topic, 1, fmt.Sprint(i)))
		}
		for _, done := range sent {
			if err := wait(c.t, "publish", done); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	c.hangUp(p)
}

// limitsAre waits until all shards have their part of total.
func (c *testCluster) limitsAre(total uint64) {
	c.t.Helper()
	for id := range uint32(c.parts) {
		eventually(c.t, "the shard has its limits", func() (err error) {
			c.shard(id+1, func(m *shard.Machine) {
				if l := m.Limits(); l.Queued != total/uint64(c.parts) {
					err = fmt.Errorf("%+v", l)
				}
			})
			return err
		})
	}
}

// expectNoLoss gives 20 messages to a new, absent session in each shard. Then those and stored must be queued.
func (c *testCluster) expectNoLoss(stored int) {
	c.t.Helper()
	for id := range uint32(c.parts) {
		c.leaveSession(c.clientIn(id+1, "empty"), "news")
	}
	p := c.up()[0].open(c.t, "publisher", true, 0)
	for i := range 20 {
		p.publish("news", 1, fmt.Sprint(i))
	}
	queued, lost := 0, uint64(0)
	for id := range uint32(c.parts) {
		s := c.stats(id + 1)
		queued, lost = queued+s.Queued, lost+s.DroppedOldest+s.QueueFull
	}
	if want := stored + 20*c.parts; queued != want || lost > 0 {
		c.t.Errorf("%d messages are queued and %d lost, want %d and none", queued, lost, want)
	}
}

// logText keeps a log. Safe for concurrent use.
type logText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logText) lines(with string) (list []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		if strings.Contains(line, with) {
			list = append(list, line)
		}
	}
	return list
}

// TestShardsLendRoom: one queue takes most of the cluster's limit. It pays when a queue in another shard, with another
// leader, needs the room, and the log says so once.
func TestShardsLendRoom(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const total = 6000
		var log logText
		c := newCluster(t, 3, 3, func(c *Config) { c.MaxQueued, c.Log = total, slog.New(slog.NewTextHandler(&log, nil)) })
		c.lead(1, "n1")
		c.lead(2, "n2")
		c.limitsAre(total)
		long := c.clientIn(1, "long")
		c.leaveSession(long, "long")
		c.leaveSession(c.clientIn(2, "short"), "short")
		c.flood(1, "long", 5000, total-total/64)
		if s := c.stats(1); s.Queued != 5000 {
			t.Fatalf("%d of 5000 messages are queued", s.Queued)
		}
		c.flood(2, "short", 2000, total/2-total/64)
		eventually(t, "the long queue pays", func() error {
			if one, two := c.stats(1), c.stats(2); one.Queued > total-2000 || one.Queued < 3750 || two.Queued != 2000 {
				return fmt.Errorf("the queues have %d and %d messages", one.Queued, two.Queued)
			}
			lines := log.lines("loses messages")
			if len(lines) != 1 || !strings.Contains(lines[0], "client="+long+" limit=max-total-queued-messages remedy=") {
				return fmt.Errorf("the log has %q", lines)
			}
			return nil
		})
	})
}

// TestMoreShardsLeaveRoom: an abandoned queue is longer than a shard's part of the limit after shards are added.
func TestMoreShardsLeaveRoom(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const total = 4000
		c := newCluster(t, 1, 2, func(c *Config) { c.MaxQueued = total })
		c.limitsAre(total)
		c.leaveSession(c.clientIn(1, "long"), "long")
		c.flood(1, "long", 1200, 0)
		c.addShards(4)()
		c.limitsAre(total)
		c.expectNoLoss(1200)
	})
}

// TestStartWithMoreThanTheLimit: what a node has stored stays, and empty queues take new messages.
func TestStartWithMoreThanTheLimit(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		var total atomic.Uint64
		total.Store(10_000)
		c := newCluster(t, 1, 2, func(c *Config) { c.MaxQueued = total.Load() })
		c.limitsAre(total.Load())
		c.leaveSession(c.clientIn(1, "long"), "long")
		c.flood(1, "long", 1000, 0)
		c.kill("n1")
		total.Store(200)
		c.start("n1")
		c.ready()
		c.limitsAre(total.Load())
		c.expectNoLoss(1000)
	})
}

// TestQueueWillBeFull: while a queue grows, the metric has the time until it is full, and the log warns.
func TestQueueWillBeFull(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		var log logText
		c := newCluster(t, 1, 1, func(c *Config) { c.MaxQueued, c.Log = 30_000, slog.New(slog.NewTextHandler(&log, nil)) })
		c.leaveSession("away", "t")
		p := c.node("n1").open(t, "publisher", true, 0)
		eventually(t, "a forecast", func() error {
			for range 10 {
				p.publish("t", 1, "m")
			}
			lines := log.lines("will be full")
			if len(lines) != 1 || !strings.Contains(lines[0], "client=away limit=max-total-queued-messages left=") {
				return fmt.Errorf("the log has %q", lines)
			}
			return nil
		})
		if left := metricOf(t, c.node("n1"), "shoal_shard_queue_full_seconds", "group", "shard-1"); left <= 0 || left > 900 {
			t.Errorf("the queue is full in %v s", left)
		}
	})
}
