package broker_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// publishAll publishes numbered messages, a hundred at a time, and returns when the node has them all.
func publishAll(pub *mqtttest.Client, name string, count, size int, qos packet.QoS) {
	for from := 0; from < count; from += 100 {
		var ids []uint16
		for i := from; i < min(from+100, count); i++ {
			p := &packet.Publish{Topic: []byte(name), Payload: []byte(numbered(i, size)), QoS: qos}
			if qos > 0 {
				p.PacketID = pub.NextID()
				ids = append(ids, p.PacketID)
			}
			pub.Write(p)
		}
		for _, id := range ids {
			pub.ExpectAck(packet.TypePuback, id, packet.CodeSuccess)
		}
	}
	pub.ExpectNothing()
}

func numbered(i, size int) string { return fmt.Sprintf("%0*d", size, i) }

// TestWindowOfTheClient: a client that acknowledges nothing gets what it has asked for, unless the operator has set a limit,
// it cannot ask, or other members could take its messages.
func TestWindowOfTheClient(t *testing.T) {
	for name, c := range map[string]struct {
		version         packet.Version
		asks, limit     uint16
		filter          string
		inFlight, total int
	}{
		"Receive Maximum 65,535": {packet.V5, 65535, 0, "a", 1000, 1000},
		"none given":             {packet.V5, 0, 0, "a", 20, 1000},
		"Receive Maximum 300":    {packet.V5, 300, 0, "a", 300, 1000},
		"max-in-flight":          {packet.V5, 65535, 128, "a", 128, 1000},
		"MQTT 3":                 {packet.V311, 0, 0, "a", 20, 1000},
		"a member":               {packet.V5, 65535, 0, "$share/g/a", 128, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startPiped(t, func(config *broker.Config) { config.Client.MaxInFlight = c.limit })
				sub := n.connect(c.version, "s", mqtttest.ReceiveMaximum(c.asks))
				sub.Subscribe(c.filter, 1)
				publishAll(n.connect(packet.V5, "p"), "a", c.total, 4, 1)
				if got := len(sub.Ping()); got != c.inFlight {
					t.Errorf("%d messages in flight, want %d", got, c.inFlight)
				}
			})
		})
	}
}

// TestBurstIsNotSlowness: what comes faster than a client reads for a moment waits for it, beyond the usual limits.
func TestBurstIsNotSlowness(t *testing.T) {
	for name, c := range map[string]struct {
		count, size int
		qos         packet.QoS
	}{"small": {20_000, 200, 0}, "large": {6, 600_000, 0}, "QoS 1": {3000, 200, 1}} {
		t.Run(name, func(t *testing.T) {
			n := startNarrow(t)
			n.broker.SetBurstPatience(mqtttest.Timeout)
			sub := n.connectNarrow(packet.V311, "s")
			sub.Subscribe("a", c.qos)
			publishAll(n.connect(packet.V5, "p"), "a", c.count, c.size, c.qos)
			if lost := n.metric("shoal_messages_dropped_total"); lost != 0 {
				t.Fatalf("%v messages are lost", lost)
			}
			sub.AutoAck = true
			for i := range c.count {
				sub.ExpectPublish("a", numbered(i, c.size))
			}
		})
	}
}

// TestBurstEnds: with drop-oldest, a client that makes no progress, or for which there is no memory, loses messages, and the log says so.
func TestBurstEnds(t *testing.T) {
	for _, qos := range []packet.QoS{0, 1} {
		for _, reason := range []string{"no progress", "no memory"} {
			t.Run(fmt.Sprint(reason, ", QoS ", qos), func(t *testing.T) {
				var log logtest.Buffer
				patience, limit := mqtttest.Timeout, int64(16<<20) // of which a burst may take 2 MiB
				if reason == "no progress" {
					patience, limit = 0, 0
				}
				n := startNarrow(t, func(c *broker.Config) {
					c.Log, c.MemoryLimit = slog.New(slog.NewTextHandler(&log, nil)), limit
					c.MemoryUsed = func() (bytes, held, cycles uint64) { return 1, 0, 0 }
					c.Client.Queue = &shoalpb.QueueLimits{Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST}
				})
				n.broker.SetBurstPatience(patience)
				stuck := n.connectNarrow(packet.V311, "stuck")
				defer stuck.Close()
				stuck.Subscribe("a", qos)
				publishAll(n.connect(packet.V5, "p"), "a", 5000, 1000, qos)
				if lost := n.metric("shoal_messages_dropped_total"); lost < 2000 {
					t.Errorf("only %v of 5,000 messages are dropped", lost)
				}
				if text := log.String(); !strings.Contains(text, `level=WARN msg="a subscriber loses messages`) || !strings.Contains(text, "client=stuck") ||
					strings.Count(text, "remedy=") > 10 {
					t.Errorf("the log has:\n%.2000s", text)
				}
			})
		}
	}
}
