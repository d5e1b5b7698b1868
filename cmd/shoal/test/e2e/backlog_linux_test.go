package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// In these tests, SHOAL_MESSAGES sets the length of the backlog.

func startSmallNodes(t testing.TB, size int, config string) *cluster {
	c := newCluster(t, size, 6)
	for _, n := range c.nodes {
		n.configure("memory-limit: 384MiB\n" + config)
	}
	return c.serve()
}

// queueThroughFaults publishes while a node is killed, and another later loses its disk.
func queueThroughFaults(c *cluster, s *sensors, total int) {
	began := time.Now()
	s.sendUpTo(total * 4 / 10)
	c.nodes[0].kill()
	s.sendUpTo(total * 5 / 10)
	c.serve()
	s.sendUpTo(total * 8 / 10)
	c.nodes[1].kill()
	must(c.t, os.RemoveAll(c.nodes[1].dir))
	c.start()
	s.sendUpTo(total)
	s.settle()
	c.t.Logf("%d readings of %d bytes are queued after %v", total, s.bytes/total, time.Since(began).Round(time.Second))
	c.awaitReady()
	c.awaitPlaces(3, []string{"a", "b", "c"}, nil)
	for _, n := range c.nodes {
		c.t.Logf("node %s: %d MiB resident, %d MiB on disk", n.name, rssBytes(c.t, n.pid())>>20, n.diskBytes()>>20)
	}
}

func (n *node) diskBytes() int64 { return bytesBelow(n.t, n.dir) }

func bytesBelow(t testing.TB, dir string) (sum int64) {
	must(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // files come and go
			sum += info.Size()
		}
		return nil
	}))
	return sum
}

// TestBacklogOfAnApplication: an application is away for more readings than memory holds, and gets all in order.
//
//test:long
func TestBacklogOfAnApplication(t *testing.T) {
	skipIfShort(t)
	c, got := startSmallNodes(t, 3, ""), new(readingTally)
	c.read(t, "app", sensorFilter, got).Close()
	s := newSensors(t, c, 1)
	queueThroughFaults(c, s, numberFromEnv(t, "SHOAL_MESSAGES", 1_500_000))
	began := time.Now()
	c.read(t, "app", sensorFilter, got)
	s.goOnUntil(2000, got.distinct.Load)
	if _, late := got.await(t, "the application", s.sent); late > 0 {
		t.Error("not in order")
	}
	t.Logf("drained in %v", time.Since(began).Round(time.Second))
	c.awaitEqual()
}

// TestBacklogExactlyOnce: the same at QoS 2 for PostgreSQL, a bridge and a group of four.
//
//test:long
func TestBacklogExactlyOnce(t *testing.T) {
	skipIfShort(t)
	db, other := startDatabase(t), startSmallNodes(t, 1, "limits: {client: {receive-maximum: 2000}}")
	table, relay := db.sink(), targettest.StartRelay(t, other.nodes[0].mqtt)
	table.relay.SetDown(true)
	relay.SetDown(true)
	c := startSmallNodes(t, 3, "connectors:\n"+table.entry(sensorFilter)+
		fmt.Sprintf("- {name: site, mqtt: {url: 'mqtt://%s', max-in-flight: 2000, out: [{topic: '%s', qos: 2}]}}\n", relay.Addr, sensorFilter))
	var bridged, shared readingTally
	other.read(t, "app", sensorFilter, &bridged)
	members := []string{"one", "two", "three", "four"}
	for _, id := range members {
		c.read(t, id, "$share/g/"+sensorFilter, &shared).Close()
	}
	s := newSensors(t, c, 2)
	queueThroughFaults(c, s, numberFromEnv(t, "SHOAL_MESSAGES", 300_000))

	began := time.Now()
	table.relay.SetDown(false)
	relay.SetDown(false)
	for _, id := range members {
		c.read(t, id, "$share/g/"+sensorFilter, &shared)
	}
	// Each reading has three readers here.
	s.goOnUntil(500, func() int64 { return min(bridged.distinct.Load(), shared.distinct.Load()) })
	for _, name := range []string{table.name, "site"} {
		awaitCount(t, "what "+name+" has written", func() int64 {
			return int64(s.sent) - int64(c.nodes[0].awaitConnector(name, "it runs", isRunning).Queued)
		}, int64(s.sent))
	}
	t.Logf("drained in %v", time.Since(began).Round(time.Second))
	if doubled, late := bridged.await(t, "the other broker", s.sent); doubled+late > 0 {
		t.Error("over the bridge: not once and in order")
	}
	if doubled, _ := shared.await(t, "the group", s.sent); doubled > 0 {
		t.Error("to the group: not once")
	}
	rows := pgtest.Query(t, db.url, `SELECT count(*), count(*) FILTER (WHERE n + 1 <> place) FROM
		(SELECT n, row_number() OVER (PARTITION BY d ORDER BY id) AS place FROM
		(SELECT id, (payload_json->>'d')::int AS d, (payload_json->>'n')::int AS n FROM readings OFFSET 0) a) b`)
	if rows[0] != fmt.Sprint(s.sent, "|0") {
		t.Errorf("rows, and those out of place: %s; want %d and 0", rows[0], s.sent)
	}
}

// BenchmarkMeasureBacklogGrowth measures the disk, memory and start of a node with a long backlog.
// It does so with a tenth of the backlog, and with all.
func BenchmarkMeasureBacklogGrowth(b *testing.B) {
	c, total := startSmallNodes(b, 1, ""), numberFromEnv(b, "SHOAL_MESSAGES", 20_000_000)
	c.read(b, "app", sensorFilter, new(readingTally)).Close()
	n, s := c.nodes[0], newSensors(b, c, 1)
	for _, queued := range []int{0, total / 10, total} {
		s.sendUpTo(queued)
		s.settle()
		b.Logf("%d queued (%d MiB): %s", queued, s.bytes>>20, measureStarts(c))
	}
	before := c.processorTime()
	n.shoal("session", "delete", "app")
	time.Sleep(time.Minute)
	b.Logf("a minute after deleting the session: %v of processor time, %d MiB on disk", c.processorTime()-before, n.diskBytes()>>20)
}

// measureStarts describes the only node of a cluster, and its starts.
func measureStarts(c *cluster) string {
	n := c.nodes[0]
	running := rssBytes(c.t, n.pid())
	var took, cost, resident []int64
	for range 5 {
		n.stop()
		began := time.Now()
		c.serve()
		took, cost = append(took, time.Since(began).Milliseconds()), append(cost, c.processorTime().Milliseconds())
		resident = append(resident, rssBytes(c.t, n.pid()))
	}
	return fmt.Sprintf("%d MiB on disk, %d MiB resident; a start takes %d ms, %d ms of processor time and %d MiB",
		n.diskBytes()>>20, running>>20, percentile(took, 50), percentile(cost, 50), percentile(resident, 50)>>20)
}

func percentile[T ~int64](list []T, p int) T {
	slices.Sort(list)
	return list[len(list)*p/100]
}

// BenchmarkMeasureBacklogDrainRate compares a backlog that drains with messages that are read as they come.
// These come at full speed and at 2,000 a second. Meanwhile another client sends itself messages through the same shard.
func BenchmarkMeasureBacklogDrainRate(b *testing.B) {
	c, got, count := startSmallNodes(b, 3, ""), new(readingTally), numberFromEnv(b, "SHOAL_MESSAGES", 2_000_000)
	c.awaitPreferredLeaders()
	s, app := newSensors(b, c, 1), c.read(b, "app", sensorFilter, got)
	measure := func(what string, work func()) {
		stop := startEcho(b, c.nodes[0].mqtt, neighbourOf("app"))
		began, from := time.Now(), got.distinct.Load()
		work()
		awaitCount(b, what, got.distinct.Load, int64(s.sent))
		rate, delays := float64(got.distinct.Load()-from)/time.Since(began).Seconds(), stop()
		b.Logf("%s: %.0f a second; the other client's p50 is %v, its p99 %v", what, rate, percentile(delays, 50), percentile(delays, 99))
	}
	for range 2 {
		measure("steady", func() {
			for range 200 {
				s.sendUpTo(s.sent + 100)
				time.Sleep(50 * time.Millisecond)
			}
		})
		measure("live", func() { s.sendUpTo(s.sent + count) })
		app.Close()
		s.sendUpTo(s.sent + count)
		s.settle()
		measure("draining", func() {
			app = c.read(b, "app", sensorFilter, got)
			s.goOnUntil(2000, got.distinct.Load)
		})
	}
}

// neighbourOf returns another Client Identifier of the same slot.
func neighbourOf(client string) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint("neighbour-", i); directory.Slot(name) == directory.Slot(client) {
			return name
		}
	}
}

// startEcho lets a persistent session send itself messages. stop returns how long each took.
func startEcho(t testing.TB, addr, id string) (stop func() []time.Duration) {
	c := mqtttest.DialTest(t, addr, packet.V5)
	c.Connect(mqtttest.ID(id), mqtttest.Expiry(60))
	c.Subscribe("echo", 1)
	c.AutoAck = true
	result := make(chan []time.Duration)
	go func() {
		var delays []time.Duration
		for err := error(nil); err == nil; time.Sleep(5 * time.Millisecond) {
			began := time.Now()
			err = c.Send(&packet.Publish{Topic: []byte("echo"), QoS: 1, PacketID: 1})
			for i := 0; i < 2 && err == nil; i++ { // PUBACK and PUBLISH
				_, err = c.Receive(patience)
			}
			delays = append(delays, time.Since(began))
		}
		result <- delays
	}()
	return func() []time.Duration { c.Close(); return <-result }
}
