package e2e

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	bench "github.com/shoalmq/shoal/cmd/bench/load"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
)

// processorTime returns what all nodes have used.
func (c *cluster) processorTime() time.Duration {
	var target bench.Target
	for _, n := range c.nodes {
		target.PIDs = append(target.PIDs, n.pid())
	}
	return target.ProcessorTime()
}

// BenchmarkMeasureConnectorOutage measures how a connector catches up after its target was away.
// That lasts ten minutes, or SHOAL_OUTAGE_SECONDS. The connector has default settings. 2,000 messages a second are
// published all the time, and none may be lost.
func BenchmarkMeasureConnectorOutage(b *testing.B) {
	b.Run("postgres", func(b *testing.B) { measureOutage(b, startDatabase(b).sink()) })
	b.Run("kafka", func(b *testing.B) { measureOutage(b, startKafkaSink(b)) })
}

func measureOutage(t testing.TB, s *sink) {
	const rate, publishers = 2000, 12
	away := time.Duration(numberFromEnv(t, "SHOAL_OUTAGE_SECONDS", 600)) * time.Second
	c := newCluster(t, 3, 6)
	for _, n := range c.nodes {
		n.configure("connectors:\n" + s.entry("chaos/#"))
	}
	n := c.serve().nodes[0]
	l := startLoad(t, c, loadConfig{seed: 1, window: 1000, pace: publishers * time.Second / rate, publishers: publishers, qos: packet.QoS1, padding: 230})
	s.awaitBatch()
	s.crash()
	report := func(when string) connector.Status {
		status := n.awaitConnector(s.name, "its queue", func(s connector.Status) bool { return s.Node != "" })
		t.Logf("%s: %d acknowledged, %d queued with %d MB, %d dropped; node %s has %d MB resident; all have used %v of processor time", when, l.ackedNow(),
			status.Queued, status.QueuedBytes/1e6, status.Dropped, status.Node, rssBytes(t, c.byName(status.Node).pid())/1e6, c.processorTime().Round(time.Second))
		return status
	}
	// If the machine does not reach the rate, the target stays away until the backlog is as long.
	for i, began, queued := 1, time.Now(), uint64(0); i <= 10 || queued < rate*uint64(away.Seconds()); i++ {
		time.Sleep(time.Until(began.Add(away * time.Duration(i) / 10)))
		status := report(fmt.Sprint("away for ", time.Since(began).Round(time.Second)))
		queued = status.Queued + status.Dropped
	}
	s.resume()
	backlog := report("the target is back").Queued
	began, used := time.Now(), c.processorTime()
	within(t, 10*patience, "the connector catches up", func() error {
		time.Sleep(time.Second)
		if status := n.awaitConnector(s.name, "it runs", isRunning); status.Queued > rate {
			return fmt.Errorf("%d are queued", status.Queued)
		}
		return nil
	})
	t.Logf("it caught up with %d messages in %v; the nodes used %v of processor time", backlog, time.Since(began).Round(time.Second), (c.processorTime() - used).Round(time.Second))
	report("at the end")
	l.stopPublishing()
	t.Logf("%s has %d messages; %d were acknowledged", s.name, l.awaitWritten(s.name, s.payloads), l.ackedNow())
	l.finish()
}

// BenchmarkMeasureConnectorCost compares the cost of a message to PostgreSQL, Kafka and a persistent session.
// The three take turns in one cluster, and the reader changes its node in each round. SHOAL_MESSAGES is the number of
// messages in a turn.
func BenchmarkMeasureConnectorCost(b *testing.B) {
	const rounds = 6
	each := numberFromEnv(b, "SHOAL_MESSAGES", 60_000) / 3
	sinks := []*sink{startDatabase(b).sink(), startKafkaSink(b)}
	type way struct {
		name, client string
		took, used   time.Duration
		costs        []string
	}
	reader := &way{name: "mqtt", client: "reader"}
	c, config, ways := newCluster(b, 3, 6), "connectors:\n", []*way{reader}
	for _, s := range sinks {
		config, ways = config+s.entry(s.name+"/#"), append(ways, &way{name: s.name, client: "$connector/" + s.name})
	}
	for _, n := range c.nodes {
		n.configure(config)
	}
	c.serve().awaitPreferredLeaders()
	for round := range 1 + rounds { // the first one warms up
		stopReading := startReader(b, c.nodes[round%3], reader.client, reader.name+"/#")
		for i := range ways {
			w := ways[(round/2+i)%len(ways)]
			began, before := time.Now(), c.processorTime()
			var publishers sync.WaitGroup
			for _, n := range c.nodes {
				publishers.Go(func() {
					if err := publishReadings(n, w.name, each); err != nil {
						b.Errorf("publish at node %s: %v", n.name, err)
					}
				})
			}
			publishers.Wait()
			eventually(b, "an empty queue", func() error {
				var session struct{ Queued int }
				if err := c.nodes[0].read("/api/v1/session?client="+w.client, &session); err != nil || session.Queued > 0 {
					return fmt.Errorf("%d are queued: %v", session.Queued, err)
				}
				return nil
			})
			if used := c.processorTime() - before; round > 0 {
				w.took, w.used, w.costs = w.took+time.Since(began), w.used+used, append(w.costs, fmt.Sprintf("%.1f", used.Seconds()*1e6/float64(3*each)))
			}
		}
		if got := stopReading(); got != 3*each {
			b.Fatalf("the reader has %d of %d messages", got, 3*each)
		}
	}
	measured := float64(rounds * 3 * each)
	fmt.Println("| to | messages/s | CPU-µs per message, 3 nodes | ratio | CPU-µs in each round |\n|---|---|---|---|---|")
	for _, w := range ways {
		fmt.Printf("| %s | %.0f | %.1f | %.2f | %s |\n", w.name, measured/w.took.Seconds(), w.used.Seconds()*1e6/measured,
			w.used.Seconds()/reader.used.Seconds(), strings.Join(w.costs, " "))
	}
	for _, s := range sinks {
		if got, want := len(s.read()), (1+rounds)*3*each; got != want {
			b.Errorf("%s has %d of %d messages", s.name, got, want)
		}
	}
}

// publishReadings publishes JSON of about 100 bytes at QoS 1. It sends all that its window allows with one write.
func publishReadings(n *node, prefix string, count int) error {
	const window = 1000
	w, err := dialWire(n.mqtt, packet.V5)
	if err != nil {
		return err
	}
	defer w.Close()
	if _, err := ask[*packet.Connack](w, &packet.Connect{ClientID: "sensor-" + n.name, CleanStart: true}, patience); err != nil {
		return err
	}
	for sent, acked := 0, 0; acked < count; {
		for ; sent < min(count, acked+window); sent++ {
			w.append(&packet.Publish{
				QoS: 1, PacketID: uint16(sent%window + 1), Topic: fmt.Appendf(nil, "%s/%s/press-%d", prefix, n.name, sent%20),
				Payload: fmt.Appendf(nil, `{"number":%d,"temp":%d.%d,"pressure":%d,"motor":{"rpm":%d,"amps":12.5},"state":"running"}`, sent, 20+sent%70, sent%9, sent*7919%100_000, 1400+sent%211),
			})
		}
		if err := exchange(w, func(p packet.Packet) {
			if ack, ok := p.(*packet.Ack); ok && !ack.Code.Failed() {
				acked++
			}
		}); err != nil {
			return err
		}
	}
	return nil
}

// exchange sends what is collected, reads once, and passes on the packets that have come.
func exchange(w *wire, got func(packet.Packet)) error {
	err := w.flush()
	if err == nil {
		err = w.fill(time.Now().Add(10 * patience))
	}
	for err == nil {
		var p packet.Packet
		if p, err = w.take(); p == nil {
			break
		}
		got(p)
	}
	return err
}

// startReader connects a persistent session that acknowledges all that it has read with one write. stop returns
// how many messages have come.
func startReader(t testing.TB, n *node, client, filter string) (stop func() int) {
	w, err := dialWire(n.mqtt, packet.V5)
	must(t, err)
	_, err = ask[*packet.Connack](w, &packet.Connect{ClientID: client, HasSessionExpiry: true, SessionExpiry: 3600}, patience)
	must(t, err)
	_, err = ask[*packet.Suback](w, &packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: filter, QoS: 1}}}, patience)
	must(t, err)
	total := make(chan int, 1)
	go func() {
		count := 0
		for err := error(nil); err == nil; {
			err = exchange(w, func(p packet.Packet) {
				if m, ok := p.(*packet.Publish); ok {
					count++
					w.append(&packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID})
				}
			})
		}
		total <- count
	}()
	return func() int {
		w.Close()
		return <-total
	}
}
