package scenario_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestLiveMessagesAreNotRetainedOnes: sensors publish with RETAIN. An application with a backlog subscribes again, or to an
// overlapping filter, before the next readings. It gets each reading with RETAIN 0, each topic once with RETAIN 1, and never
// an older value after a newer one.
func TestLiveMessagesAreNotRetainedOnes(t *testing.T) {
	skipIfShort(t)
	const topics = 500
	worldtest.Run(t, func(t *testing.T) {
		nodes := newCluster(t, 3, "--shards=2").Start().Processes()
		sensors := nodes[0].Dial(packet.V5)
		sensors.Connect(mqtttest.KeepAlive(0))
		for i, c := range []struct {
			again      string
			persistent bool
		}{{"#", true}, {"+", true}, {"#", false}, {"+", false}} {
			prefix, options := fmt.Sprint("plant", i, "/"), []mqtttest.Option{mqtttest.ID(fmt.Sprint("app", i)), mqtttest.KeepAlive(0)}
			publish := func(round int) {
				for from := 0; from < topics; from += 100 {
					for n := from; n < from+100; n++ {
						sensors.Write(&packet.Publish{Topic: fmt.Append(nil, prefix, n), QoS: 1, PacketID: sensors.NextID(), Retain: true, Payload: fmt.Append(nil, round)})
					}
					for range 100 {
						sensors.Next()
					}
				}
			}
			if c.persistent {
				options = append(options, mqtttest.Resume())
			}
			app := nodes[1].Dial(packet.V311)
			app.Connect(options...)
			app.Subscribe(prefix+"#", 1)
			publish(1)
			app.Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: prefix + c.again, QoS: 1}}})
			if time.Sleep(3 * time.Second); c.persistent {
				app.Close()
				time.Sleep(time.Second)
			}
			if publish(2); c.persistent {
				app = nodes[2].Dial(packet.V311)
				app.Connect(options...)
			}
			live, retained, newest := 0, map[string]int{}, map[string]int{}
			for p, err := app.Receive(5 * time.Second); err == nil; p, err = app.Receive(5 * time.Second) {
				m, ok := p.(*packet.Publish)
				if !ok {
					continue
				}
				app.Write(&packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID})
				name := string(m.Topic)
				round, _ := strconv.Atoi(string(m.Payload))
				if round < newest[name] {
					t.Fatalf("%+v: %s has an older value after a newer one", c, name)
				}
				if newest[name] = round; m.Retain {
					retained[name]++
				} else {
					live++
				}
				if retained[name] > 1 {
					t.Fatalf("%+v: %s comes twice with RETAIN 1", c, name)
				}
			}
			if live != 2*topics || len(retained) != topics {
				t.Errorf("%+v: %d readings came with RETAIN 0, and %d topics with RETAIN 1", c, live, len(retained))
			}
		}
	})
}
