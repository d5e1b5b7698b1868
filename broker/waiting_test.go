package broker_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestWaitingMessagesHaveOneBudget: each device alone would be read. Together they use it up, and then only those with much
// waiting are not read.
func TestWaitingMessagesHaveOneBudget(t *testing.T) {
	const limit, devices, each, size = 256 << 20, 20, 40, 100_000
	inFakeTime(t, func(t *testing.T, n *node) {
		n.hold(brokertest.Publish)
		var holders []session.Holder
		wait := func(name string) *mqtttest.Client {
			c := n.connect(packet.V311, name, mqtttest.KeepAlive(0))
			holders = append(holders, n.cluster.Requests()[len(holders)].Holder)
			holders[len(holders)-1].Held(session.ErrNoSpace)
			return c
		}
		var flooding []*mqtttest.Client
		for i := range devices {
			c := wait(fmt.Sprint("camera", i))
			flooding = append(flooding, c)
			go func() {
				for id := range uint16(each) {
					_ = c.Send(&packet.Publish{Topic: []byte("t"), Payload: make([]byte, size), QoS: 1, PacketID: id + 1}) // it ends with the test
				}
			}()
			synctest.Wait()
		}
		if got, budget := int(n.metric("shoal_messages_received_total"))*size, limit/16; got < budget || got > budget*3/2+devices*size {
			t.Errorf("%d bytes wait, with a budget of %d", got, budget)
		}
		sensor := wait("sensor")
		sensor.Write(publish("t", "21.5", 1, 1))
		sensor.Ping()
		n.connect(packet.V311, "reader").Ping()

		n.release(brokertest.Publish)
		for _, h := range holders {
			h.Held(nil)
		}
		time.Sleep(time.Second)
		for _, c := range flooding {
			for id := range uint16(each) {
				c.ExpectAck(packet.TypePuback, id+1, 0)
			}
		}
	}, func(c *broker.Config) {
		c.MemoryLimit, c.MemoryUsed = limit, func() (_, _, _ uint64) { return 0, 0, 0 }
	})
}
