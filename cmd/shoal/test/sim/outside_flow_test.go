package sim_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// startFleet lets publishers on all nodes send count numbered messages each, as fast as they are acknowledged. read
// expects them all in order, and acknowledges them after each batch.
func (s site) startFleet(publishers, count int) (read func(reader *mqtttest.Client, batch int)) {
	results := make(chan error, publishers)
	for i := range publishers {
		c := s.connect(i%3, fmt.Sprint("device-", i))
		go func() {
			results <- publishMany(c, count, func(n int) packet.Publish {
				return packet.Publish{Topic: fmt.Append(nil, "fleet/", i), Payload: fmt.Append(nil, n)}
			})
		}()
	}
	return func(reader *mqtttest.Client, batch int) {
		reader.AutoAck = false
		next := map[string]int{}
		var acks []packet.Packet
		for range publishers * count {
			m := mqtttest.Expect[*packet.Publish](reader)
			if want := next[string(m.Topic)]; string(m.Payload) != strconv.Itoa(want) {
				s.t.Fatalf("%s comes in place of message %d", mqtttest.Describe(m), want)
			}
			next[string(m.Topic)]++
			if acks = append(acks, &packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID}); len(acks) == batch {
				reader.Write(acks...)
				acks = nil
			}
		}
		for range publishers {
			s.must(<-results)
		}
	}
}

// TestOneReaderTakesAFleet: a reader that acknowledges after each 1,000 messages gets all that a fleet sends, and also
// bursts of large messages of QoS 0.
func TestOneReaderTakesAFleet(t *testing.T) {
	onSite(t, 3, "--shards=3", func(s site) {
		for _, kind := range sessionKinds {
			reader := s.connect(1, "application", kind)
			reader.Subscribe("fleet/#", 1)
			s.startFleet(20, 1000)(reader, 1000)
			s.expectAnswer(1, "/metrics", `shoal_end_to_end_seconds_count\S* \d\d`)
			camera, large := s.connect(0, "camera"), &packet.Publish{Topic: []byte("fleet/camera"), Payload: make([]byte, 600_000)}
			for range 5 {
				camera.Write(large, large, large)
				for range 3 {
					mqtttest.Expect[*packet.Publish](reader)
				}
			}
		}
	})
}

// TestFullQueueBlocks: with queue-overflow: block, the publishers on all nodes wait for a subscriber that is away. It then
// gets everything.
func TestFullQueueBlocks(t *testing.T) {
	onSite(t, 3, "--shards=1 --queue-overflow=block --max-queued-messages=500", func(s site) {
		reader := s.connect(0, "application", persistent)
		reader.Subscribe("fleet/#", 1)
		reader.Disconnect()
		read := s.startFleet(3, 3000)
		time.Sleep(3 * time.Second)
		for i := range 3 {
			s.expectAnswer(i, "/metrics", `shoal_publishers_slowed\S* 1\n`)
		}
		s.operator().ok("top --interval=100ms", "its queue is full")
		s.operator().ok("explain --client=another --topic=fleet/1", `"application"`)
		read(s.connect(0, "application", persistent), 1)
	})
}
