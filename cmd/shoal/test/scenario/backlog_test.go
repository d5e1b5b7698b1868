package scenario_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// meter publishes numbered readings with QoS 1.
type meter struct {
	conn  *mqtttest.Client
	topic string
	size  int
	// noise, if not nil, makes payloads that do not compress.
	noise                    *rand.ChaCha8
	sent, answered, rejected int
}

func newMeter(p *node, topic string, size int) *meter {
	m := &meter{conn: p.Dial(packet.V5), topic: topic, size: size}
	m.conn.Connect(mqtttest.KeepAlive(0))
	return m
}

// publish sends count readings. It returns false if the broker makes it wait.
func (m *meter) publish(count int) bool {
	for end := m.sent + count; m.answered < end; {
		var batch []packet.Packet
		for ; m.sent < min(end, m.answered+100); m.sent++ {
			payload := make([]byte, m.size)
			if m.noise != nil {
				_, _ = m.noise.Read(payload)
			}
			copy(payload, fmt.Sprintf("%08d", m.sent))
			batch = append(batch, &packet.Publish{Topic: []byte(m.topic), QoS: 1, PacketID: m.conn.NextID(), Payload: payload})
		}
		for m.conn.Write(batch...); m.answered < m.sent; m.answered++ {
			p, err := m.conn.Receive(30 * time.Second)
			if err != nil {
				return false
			}
			if p.(*packet.Ack).Code == 0x97 {
				m.rejected++
			}
		}
	}
	return true
}

// readMeter empties a client's queue, and returns the runs of the readings' numbers, such as "0-9 20-29".
func readMeter(p *node, client string) string {
	c := p.Dial(packet.V311)
	c.Connect(mqtttest.ID(client), mqtttest.Resume(), mqtttest.KeepAlive(0))
	defer c.Disconnect()
	var runs []string
	for first, last := 0, -2; ; {
		next, err := c.Receive(2 * time.Second)
		if err != nil {
			return strings.Join(runs, " ")
		}
		m := next.(*packet.Publish)
		c.Write(&packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID})
		n, _ := strconv.Atoi(string(m.Payload[:8]))
		if n != last+1 {
			first, runs = n, append(runs, "")
		}
		last, runs[len(runs)-1] = n, fmt.Sprint(first, "-", n)
	}
}

func expectReadings(t *testing.T, p *node, client string, from, to int) {
	t.Helper()
	if got, want := readMeter(p, client), fmt.Sprint(from, "-", to-1); got != want {
		t.Fatalf("%s gets %s, want %s", client, got, want)
	}
}

func sessionDetails(p *node, client string) (s report.SessionDetails) {
	_, body := p.Get("/api/v1/session?client=" + url.QueryEscape(client))
	must(json.Unmarshal([]byte(body), &s))
	return s
}

// backlogFileBytes returns what the files of long queues take on a node's disk.
func backlogFileBytes(p *node) (sum int64) {
	files, _ := filepath.Glob(filepath.Join(p.Config.DataDir, "parts-*", "*.part"))
	for _, name := range files {
		if info, err := os.Stat(name); err == nil {
			sum += info.Size()
		}
	}
	return sum
}

// untilCheckpoint is enough for files to be written or removed, and for the budget to follow.
const untilCheckpoint = 13 * time.Second

// TestOldBacklogSlowsNobody: the reader waits for refills all the time, but its backlog shrinks while devices go on.
func TestOldBacklogSlowsNobody(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.Tails = cluster.TailSizes{HeadMessages: 64, PartBytes: 64 << 10}
		p := c.Start().Process(0)
		leaveSubscribed(p, "app", "t")
		m := newMeter(p, "t", 8)
		m.publish(12_000)
		var device sync.WaitGroup
		defer device.Wait()
		device.Go(func() {
			for range 100 {
				m.publish(1)
				time.Sleep(10 * time.Millisecond)
			}
		})
		expectReadings(t, p, "app", 0, 12_100)
		if _, page := p.Get("/metrics"); !strings.Contains(page, "publishers_slowed_total 0\n") {
			t.Error("the device was slowed")
		}
	})
}

// TestBacklogExceedsMemory: with default limits, a new cluster takes a burst of more messages than its memory has entries for.
// They drain after the loss of a node, while the other disks are low.
func TestBacklogExceedsMemory(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const memory, count = 8 << 20, 20_000 // room for 12,288 entries
		c := newCluster(t, 3, "--shards=2")
		for _, m := range c.Machines() {
			m.MemoryBytes.Store(memory)
		}
		nodes := c.Start().Processes()
		leaveSubscribed(nodes[0], "app", "t")
		newMeter(nodes[1], "t", 200).publish(count)
		time.Sleep(untilCheckpoint)
		for _, p := range nodes {
			if size := backlogFileBytes(p); size == 0 || size > count*200/2 {
				t.Fatalf("%s has files of %d bytes", p.Machine, size)
			}
			p.Machine.Disk.Fill()
		}
		nodes[0].Machine.Kill()
		time.Sleep(10 * time.Second)
		expectReadings(t, nodes[2], "app", 0, count)
		if time.Sleep(untilCheckpoint); backlogFileBytes(nodes[2]) > 0 {
			t.Error("files are left")
		}
	})
}
