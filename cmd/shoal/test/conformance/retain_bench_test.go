package conformance

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// BenchmarkManyRetainedFilters subscribes to 500 topics that have retained messages, as Home Assistant does, and waits for all of
// them. Clean and persistent sessions take turns.
func BenchmarkManyRetainedFilters(b *testing.B) {
	const count = 500
	onLoopback := func(_ *node, _ *config.Config, env *server.Env) { env.Net, env.Disk = nil, nil }
	for _, size := range []int{1, 3} {
		cluster := servertest.NewCluster(b, servertest.Options{Founders: size, Flags: []string{"--shards=6"}, Prepare: onLoopback}).Start()
		cluster.AwaitLeaders()
		connect := func(b *testing.B, options ...mqtttest.Option) *mqtttest.Client {
			c := mqtttest.DialTest(b, cluster.Process(0).MQTTAddr(), packet.V5)
			c.Connect(append(options, mqtttest.ID("home"))...)
			c.AutoAck = true
			return c
		}
		pub := connect(b)
		var exact, wild []packet.Subscription
		for i := range count {
			name := fmt.Sprintf("home/%d/state", i)
			pub.Write(&packet.Publish{Topic: []byte(name), Payload: []byte("on"), QoS: 1, Retain: true, PacketID: pub.NextID()})
			exact = append(exact, packet.Subscription{Filter: name, QoS: 1})
			wild = append(wild, packet.Subscription{Filter: fmt.Sprintf("home/%d/+", i), QoS: 1})
		}
		for range count {
			mqtttest.Expect[*packet.Ack](pub)
		}
		pub.Disconnect()
		for _, way := range []struct {
			name      string
			filters   []packet.Subscription
			perPacket int
			waits     bool // for each SUBACK
		}{{"one packet", exact, count, false}, {"wildcards", wild, count, false}, {"many packets", exact, 1, false}, {"one by one", exact[:50], 1, true}} {
			b.Run(fmt.Sprintf("nodes=%d/%s", size, way.name), func(b *testing.B) {
				var took [2]time.Duration
				for b.Loop() {
					for persistent := range took {
						c := connect(b, mqtttest.Expiry(uint32(60*persistent)))
						began := time.Now()
						subscribeAndRead(c, slices.Collect(slices.Chunk(way.filters, way.perPacket)), way.waits)
						took[persistent] += time.Since(began)
						c.Unsubscribe("none") // its answer follows all acknowledgements
						c.Disconnect()
					}
				}
				b.ReportMetric(took[0].Seconds()*1000/float64(b.N), "clean-ms")
				b.ReportMetric(took[1].Seconds()*1000/float64(b.N), "persistent-ms")
			})
		}
		cluster.Close()
	}
}

// subscribeAndRead sends a SUBSCRIBE for each list, and reads all SUBACKs and one message for each filter.
func subscribeAndRead(c *mqtttest.Client, lists [][]packet.Subscription, waits bool) {
	due := 0
	for _, list := range lists {
		c.Write(&packet.Subscribe{PacketID: c.NextID(), Subscriptions: list})
		due += 1 + len(list)
		for answered := !waits; !answered; due-- {
			_, answered = c.Next().(*packet.Suback)
		}
	}
	for range due {
		c.Next()
	}
}
