package scenario_test

import (
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestRetainedComeFirst: on three nodes, a clean or persistent session has all retained messages before the first live one, and before
// a marker of its own. Of 1,000 live messages a second it loses none, and an older subscription does not wait.
func TestRetainedComeFirst(t *testing.T) {
	for _, topics := range []int{30, 2000, 100_000} {
		t.Run(strconv.Itoa(topics), func(t *testing.T) {
			if topics > 2000 {
				skipIfShort(t)
			}
			worldtest.Run(t, func(t *testing.T) {
				c := servertest.Start(t, 3, "--shards=2", "--max-retained-messages=200000")
				writer := c.Process(0).Dial(packet.V5)
				writer.Connect()
				for i := range topics {
					writer.Write(&packet.Publish{Topic: fmt.Appendf(nil, "state/%d", i), Payload: []byte("x"), QoS: packet.QoS1, Retain: true, PacketID: writer.NextID()})
					for n := 0; i%10 == 9 && n < 10; n++ {
						mqtttest.Expect[*packet.Ack](writer)
					}
				}
				for _, persistent := range []bool{false, true} {
					for _, qos := range []packet.QoS{packet.QoS0, packet.QoS1} {
						readSnapshot(t, c, topics, persistent, qos, packet.QoS0)
					}
					readSnapshot(t, c, topics, persistent, packet.QoS1, packet.QoS1)
				}
			})
		})
	}
}

func readSnapshot(t *testing.T, c *servertest.Cluster, topics int, persistent bool, qos, liveQoS packet.QoS) {
	name := fmt.Sprintf("persistent %v, QoS %d, live QoS %d", persistent, qos, liveQoS)
	sensor, reader := c.Process(1).Dial(packet.V5), c.Process(2).Dial(packet.V5)
	sensor.Connect()
	if persistent {
		reader.Connect(mqtttest.Expiry(1))
	} else {
		reader.Connect()
	}
	reader.AutoAck = true
	stop, last := make(chan struct{}), make(chan int, 1)
	var sent atomic.Int64
	go func() {
		for i := 1; ; i++ {
			// The retained message of its topic is older, so it belongs to the snapshot.
			_ = sensor.Send(&packet.Publish{Topic: []byte("state/29"), Payload: []byte(strconv.Itoa(i)), QoS: liveQoS, PacketID: uint16(i%60_000+1) * uint16(liveQoS)})
			sent.Store(int64(i))
			select {
			case <-stop:
				last <- i
				return
			case <-time.After(time.Millisecond):
			}
		}
	}()
	defer sensor.Close()
	defer reader.Close()
	reader.Write(&packet.Subscribe{PacketID: reader.NextID(), Subscriptions: []packet.Subscription{{Filter: "state/#", QoS: qos}, {Filter: "marker"}}})
	retained, live, atSuback, end := 0, 0, 0, -1
	for end < 0 || live < end {
		switch p := reader.Next().(type) {
		case *packet.Suback:
			atSuback = int(sent.Load())
			reader.Write(&packet.Publish{Topic: []byte("marker")})
		case *packet.Publish:
			n, _ := strconv.Atoi(string(p.Payload))
			switch {
			case p.Retain:
				retained++
			case retained < topics:
				close(stop)
				t.Fatalf("%s: a live message of %s comes after %d of %d retained ones", name, p.Topic, retained, topics)
			case string(p.Topic) == "marker":
				time.Sleep(10 * time.Millisecond)
				close(stop)
				end = <-last
			case live > 0 && n != live+1, live == 0 && n > atSuback+1:
				t.Errorf("%s: live message %d follows %d", name, n, live)
				fallthrough
			default:
				live = n
			}
		}
	}
}

// TestRetainedBesideSlowPublishes: a replay waits for the retained publishes that are under way, but not for later ones. Here
// each takes more than a second, and they never stop.
func TestRetainedBesideSlowPublishes(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=1")
		writer, reader := c.Process(0).Dial(packet.V5), c.Process(1).Dial(packet.V5)
		writer.Connect()
		reader.Connect()
		publish := func(topic string) *packet.Publish {
			return &packet.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: packet.QoS1, Retain: true, PacketID: writer.NextID()}
		}
		writer.Write(publish("setting"))
		mqtttest.Expect[*packet.Ack](writer)
		for _, m := range c.Machines() {
			defer m.Disk.Slow(1200 * time.Millisecond)()
		}
		var stop atomic.Bool
		defer stop.Store(true)
		go func() {
			for !stop.Load() && writer.Send(publish("busy")) == nil {
				time.Sleep(100 * time.Millisecond)
			}
		}()
		time.Sleep(2 * time.Second)
		reader.Subscribe("setting/#", packet.QoS0)
		reader.ExpectPublish("setting", "x")
	})
}
