package broker_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// withBurstMemory gives one client 4 MiB for a burst, and all together 8 MiB. The node is short of memory while isShort is set.
func withBurstMemory(isShort *atomic.Bool) func(*broker.Config) {
	return func(c *broker.Config) {
		c.MemoryLimit, c.Client.MaxInFlight = 32<<20, 1
		c.MemoryUsed = func() (bytes, held, cycles uint64) {
			if isShort.Load() {
				return 23 << 20, 8 << 20, 0
			}
			return 0, 0, 0
		}
	}
}

// kibibyte returns a payload with which a message takes about 1 KiB in a queue.
func kibibyte(number int) string { return fmt.Sprintf("%-765d", number) }

// pausedReader is a clean session that has the first of its messages, and does not acknowledge it.
type pausedReader struct {
	*mqtttest.Client
	topic     string
	published int
	first     uint16
}

func (n *node) pausedReader(name string, messages int) *pausedReader {
	r := &pausedReader{Client: n.connect(packet.V5, name), topic: name}
	r.Subscribe(name, 1)
	r.feed(n, 1)
	r.first = r.ExpectPublish(name, kibibyte(0)).PacketID
	r.feed(n, messages-1)
	return r
}

func (r *pausedReader) feed(n *node, messages int) {
	pub := n.connect(packet.V5, "feeder of "+r.topic)
	defer pub.Disconnect()
	for range messages {
		pub.Publish(r.topic, kibibyte(r.published), 1)
		r.published++
	}
}

func (r *pausedReader) expectAll() {
	r.AutoAck = true
	r.Write(&packet.Ack{Type: packet.TypePuback, PacketID: r.first})
	for i := 1; i < r.published; i++ {
		r.ExpectPublish(r.topic, kibibyte(i))
	}
}

func expectTooFarBehind(t *testing.T, c *mqtttest.Client) {
	t.Helper()
	if p := mqtttest.Expect[*packet.Disconnect](c); p.Code != packet.CodeQuotaExceeded || !strings.Contains(p.ReasonString, "too far behind") {
		t.Errorf("DISCONNECT with %v: %s", p.Code, p.ReasonString)
	}
}

// TestCleanSessionHasNoGap: a clean session that pauses gets every message, as long as its queue fits into the memory for a burst.
func TestCleanSessionHasNoGap(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		r := n.pausedReader("app", 500)
		time.Sleep(8 * time.Second)
		r.feed(n, 3000)
		time.Sleep(time.Minute)
		r.expectAll()
	}, withBurstMemory(new(atomic.Bool)))
}

// TestCleanSessionOverflows: beyond that memory the client is disconnected, its loss is counted, and no publisher waits.
func TestCleanSessionOverflows(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		r := n.pausedReader("app", 4098)
		expectTooFarBehind(t, r.Client)
		n.awaitConnections(0)
		if lost := n.metric("shoal_messages_dropped_total", "too_far_behind"); lost != 4097 {
			t.Errorf("%v messages count as lost, want 4097", lost)
		}
		if slowed := n.metric("shoal_publishers_slowed_total"); slowed != 0 {
			t.Errorf("publishers were slowed %v times", slowed)
		}
	}, withBurstMemory(new(atomic.Bool)))
}

// TestFurthestBehindIsDisconnected: if the queues together are too large, those pay that have hung for long, although
// another one is larger and has brought the last message.
func TestFurthestBehindIsDisconnected(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		small := n.pausedReader("small", 900)
		oldest := n.pausedReader("oldest", 2000)
		time.Sleep(10 * time.Second)
		older := n.pausedReader("older", 2000)
		time.Sleep(10 * time.Second)
		newest := n.pausedReader("newest", 3500)
		expectTooFarBehind(t, oldest.Client)
		time.Sleep(10 * time.Second)
		for _, r := range []*pausedReader{small, older, newest} {
			r.expectAll()
		}
	}, withBurstMemory(new(atomic.Bool)))
}

// TestShortMemoryEndsOversizedQueues: a node that refuses clients for lack of memory keeps no long queue for a hung one.
func TestShortMemoryEndsOversizedQueues(t *testing.T) {
	var isShort atomic.Bool
	inFakeTime(t, func(t *testing.T, n *node) {
		small, large := n.pausedReader("small", 900), n.pausedReader("large", 2000)
		time.Sleep(time.Minute)
		isShort.Store(true)
		began := time.Now()
		if expectTooFarBehind(t, large.Client); time.Since(began) > time.Second {
			t.Errorf("it took %v", time.Since(began))
		}
		isShort.Store(false)
		small.expectAll()
	}, withBurstMemory(&isShort))
}

// TestSetLimitDropsOldest: auto drops only at the limit that is set. The default of the other limit does not count.
func TestSetLimitDropsOldest(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		r := n.pausedReader("app", 1)
		time.Sleep(5 * time.Second)
		r.feed(n, 1600)
		if lost := n.metric("shoal_messages_dropped_total", "dropped_oldest"); lost != 100 {
			t.Errorf("%v messages were dropped, want 100", lost)
		}
		r.Write(&packet.Ack{Type: packet.TypePuback, PacketID: r.first})
		r.ExpectPublish("app", kibibyte(101))
	}, func(c *broker.Config) {
		c.Client.MaxInFlight, c.Client.MaxQueuedBytes = 1, 1500*len("app"+kibibyte(0))
		c.Client.Queue = &shoalpb.QueueLimits{Policy: shoalpb.QueuePolicy_QUEUE_POLICY_AUTO}
	})
}

// TestSilentCleanSessionStopsBlocking: with block, a clean session holds publishers only while it acknowledges something
// every 30 s. The time in which its queue had room does not count.
func TestSilentCleanSessionStopsBlocking(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		r := n.pausedReader("viewer", 2)
		time.Sleep(time.Minute)
		r.feed(n, 3)
		n.connect(packet.V5, "camera").Publish("viewer", strings.Repeat("x", 9<<10), 1) // the queue stays full when one message leaves
		time.Sleep(time.Second)
		time.Sleep(25 * time.Second)
		r.Write(&packet.Ack{Type: packet.TypePuback, PacketID: r.first})
		r.ExpectPublish("viewer", kibibyte(1))
		time.Sleep(29 * time.Second)
		r.ExpectNothing()
		expectTooFarBehind(t, r.Client)
	}, blocking(5), func(c *broker.Config) { c.Client.MaxQueuedBytes = 10 << 10 })
}
