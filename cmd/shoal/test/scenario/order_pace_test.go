package scenario_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestChangeOfPathWaitsForNoTimer: a message that takes another path than the one before it waits only until that has arrived.
// That holds also if the publisher's PUBREL is late, as it is from far away.
func TestChangeOfPathWaitsForNoTimer(t *testing.T) {
	skipIfShort(t)
	const count = 60
	worldtest.Run(t, func(t *testing.T) {
		nodes := startAll(newCluster(t, 3, "--shards=3"))
		readers := map[string]*numberLog{}
		for i, topic := range []string{"persistent", "persistent-qos0", "clean"} {
			c := nodes[1].Dial(packet.V5)
			c.Connect(mqtttest.ID(topic), mqtttest.Expiry([]uint32{100, 100, 0}[i]))
			c.Subscribe(topic, []packet.QoS{2, 0, 2}[i])
			readers[topic] = new(numberLog)
			go readers[topic].read(c.Conn)
		}
		round := 0
		for topic, reader := range readers {
			for _, levels := range [][]packet.QoS{{2, 1}, {2, 0}, {1, 0}} {
				for _, retainEvery := range []int{count + 1, 3, 1} {
					for _, sendsPubrel := range []bool{true, false} {
						round++
						pub := nodes[round%3].Dial(packet.V311)
						pub.Connect(mqtttest.ID(fmt.Sprint("plc-", round)), mqtttest.Resume())
						if sendsPubrel {
							go release(pub.Conn)
						}
						began := time.Now()
						for i := 1; i <= count; i++ {
							p := &packet.Publish{Topic: []byte(topic), Payload: fmt.Append(nil, i), QoS: levels[i%2], Retain: i%retainEvery == 0}
							if p.QoS > 0 {
								p.PacketID = pub.NextID()
							}
							pub.Write(p)
						}
						var got []int
						for ; got == nil && time.Since(began) < time.Minute; got = reader.take(count) {
							time.Sleep(5 * time.Millisecond)
						}
						each := time.Since(began) / count
						if len(got) != count || !slices.IsSorted(got) || each > 10*time.Millisecond { // a node that has to try again pauses for 20 ms
							t.Errorf("%s, QoS %v, every %dth retained, PUBREL %t: got %v, in %v each", topic, levels, retainEvery, sendsPubrel, got, each)
						}
					}
				}
			}
		}
	})
}

// release answers each PUBREC until the connection ends.
func release(c *mqtttest.Conn) {
	for {
		p, err := c.Receive(time.Hour)
		if a, ok := p.(*packet.Ack); ok && a.Type == packet.TypePubrec {
			err = c.Send(&packet.Ack{Type: packet.TypePubrel, PacketID: a.PacketID})
		}
		if err != nil {
			return
		}
	}
}
