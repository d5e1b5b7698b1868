package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestHistoryGrowth measures a node with a tenth of a history, and with all: SHOAL_MESSAGES readings on SHOAL_BENCH_TOPICS topics.
func TestHistoryGrowth(t *testing.T) {
	onlyForBench(t)
	c, total := startSmallNodes(t, 1, ""), numberFromEnv(t, "SHOAL_MESSAGES", 20_000_000)
	n, s := c.nodes[0], newSensors(t, c, 1)
	s.topics = numberFromEnv(t, "SHOAL_BENCH_TOPICS", sensorCount)
	n.shoal("history", "add", "plant", "--topic=plant/#", "--max-bytes=20GiB")
	for _, stored := range []int{total / 10, total} {
		s.sendUpTo(stored)
		s.settle()
		t.Logf("%d readings on %d topics: %s", stored, s.topics, measureStarts(c))
	}
	// The filter that begins with a wildcard has the same result, but has to read everything.
	cost := map[string]time.Duration{}
	for filter, rounds := range map[string]int{"plant/data/sensor-4711": 10, "+/data/sensor-4711": 1} {
		for range rounds {
			time.Sleep(6 * time.Second / time.Duration(rounds))
			before := c.processorTime()
			if lines := strings.Count(n.shoal("history", "read", "plant", "--topic="+filter), "\n") - 1; lines != total/s.topics {
				t.Fatalf("%s has %d readings", filter, lines)
			}
			cost[filter[:1]] += (c.processorTime() - before) / time.Duration(rounds)
		}
	}
	t.Logf("one topic takes %v of processor time, a full scan %v: 1/%d", cost["p"], cost["+"], cost["+"]/cost["p"])
}

// TestHistoryCost measures three nodes that store SHOAL_MESSAGES readings and replay them: with a history, with a
// persistent session that keeps up, and with NATS JetStream if SHOAL_BENCH_NATS names its program.
func TestHistoryCost(t *testing.T) {
	onlyForBench(t)
	total := numberFromEnv(t, "SHOAL_MESSAGES", 2_000_000)
	for _, reader := range []string{"history", "session"} {
		t.Run(reader, func(t *testing.T) {
			c, got := newCluster(t, 3, 6).serve(), new(readingTally)
			if c.awaitPreferredLeaders(); reader == "history" {
				c.nodes[0].shoal("history", "add", "plant", "--topic=plant/#", "--max-bytes=20GiB")
			} else {
				c.read(t, "app", sensorFilter, got)
			}
			s, m := newSensors(t, c, 1), costMeter{t: t, total: total}
			for _, n := range c.nodes {
				m.pids, m.dirs = append(m.pids, n.pid()), append(m.dirs, n.dir)
			}
			m.measure("store", func() {
				s.sendUpTo(total)
				if s.settle(); reader == "session" {
					got.await(t, "the session", total)
				}
			})
			for i := 0; i < 2 && reader == "history"; i++ {
				o, got := c.options("app"), new(readingTally)
				o.Connect.CleanStart, o.Subscribe.Subscriptions = i == 0, []packet.Subscription{{Filter: replayFilter, QoS: 1}}
				o.Message = func(p *packet.Publish) bool { got.count(p.Payload); return true }
				m.measure(fmt.Sprint("replay with Clean Session ", 1-i), func() {
					defer openClient(t, o).Close()
					got.await(t, "the reader", total)
				})
			}
		})
	}
	for _, compression := range []string{"none", "s2"} {
		t.Run("NATS, compression "+compression, func(t *testing.T) { measureJetStream(t, total, compression) })
	}
}
