package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// BenchmarkMeasureHistoryGrowth measures the disk, memory, start and reads of a node with a long history.
// It does so with a tenth of the history, and with all: SHOAL_MESSAGES readings on SHOAL_BENCH_TOPICS topics.
func BenchmarkMeasureHistoryGrowth(b *testing.B) {
	c, total := startSmallNodes(b, 1, ""), numberFromEnv(b, "SHOAL_MESSAGES", 20_000_000)
	n, s := c.nodes[0], newSensors(b, c, 1)
	s.topics = numberFromEnv(b, "SHOAL_BENCH_TOPICS", sensorCount)
	n.shoal("history", "add", "plant", "--topic=plant/#", "--max-bytes=20GiB")
	for _, stored := range []int{total / 10, total} {
		s.sendUpTo(stored)
		s.settle()
		b.Logf("%d readings on %d topics: %s", stored, s.topics, measureStarts(c))
	}
	// The filter that begins with a wildcard has the same result, but has to read everything.
	cost := map[string]time.Duration{}
	for filter, rounds := range map[string]int{"plant/data/sensor-4711": 10, "+/data/sensor-4711": 1} {
		for range rounds {
			time.Sleep(6 * time.Second / time.Duration(rounds))
			before := c.processorTime()
			if lines := strings.Count(n.shoal("history", "read", "plant", "--topic="+filter), "\n") - 1; lines != total/s.topics {
				b.Fatalf("%s has %d readings", filter, lines)
			}
			cost[filter[:1]] += (c.processorTime() - before) / time.Duration(rounds)
		}
	}
	b.Logf("one topic takes %v of processor time, a full scan %v: 1/%d", cost["p"], cost["+"], cost["+"]/cost["p"])
}

// BenchmarkMeasureHistoryCost measures what it costs three nodes to store readings and to replay them.
// SHOAL_MESSAGES readings go to a history, to a persistent session that keeps up, and to NATS JetStream if
// SHOAL_BENCH_NATS names its program.
func BenchmarkMeasureHistoryCost(b *testing.B) {
	total := numberFromEnv(b, "SHOAL_MESSAGES", 2_000_000)
	for _, reader := range []string{"history", "session"} {
		b.Run(reader, func(b *testing.B) {
			c, got := newCluster(b, 3, 6).serve(), new(readingTally)
			if c.awaitPreferredLeaders(); reader == "history" {
				c.nodes[0].shoal("history", "add", "plant", "--topic=plant/#", "--max-bytes=20GiB")
			} else {
				c.read(b, "app", sensorFilter, got)
			}
			s, m := newSensors(b, c, 1), costMeter{t: b, total: total}
			for _, n := range c.nodes {
				m.pids, m.dirs = append(m.pids, n.pid()), append(m.dirs, n.dir)
			}
			m.measure("store", func() {
				s.sendUpTo(total)
				if s.settle(); reader == "session" {
					got.await(b, "the session", total)
				}
			})
			for i := 0; i < 2 && reader == "history"; i++ {
				o, got := c.options("app"), new(readingTally)
				o.Connect.CleanStart, o.Subscribe.Subscriptions = i == 0, []packet.Subscription{{Filter: replayFilter, QoS: 1}}
				o.Message = func(p *packet.Publish) bool { got.count(p.Payload); return true }
				m.measure(fmt.Sprint("replay with Clean Session ", 1-i), func() {
					defer openClient(b, o).Close()
					got.await(b, "the reader", total)
				})
			}
		})
	}
	for _, compression := range []string{"none", "s2"} {
		b.Run("NATS, compression "+compression, func(b *testing.B) { measureJetStream(b, total, compression) })
	}
}
