package sim

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestRetainedSendWaitsForShard: a shard has lost its majority for longer than any time-out, and clients subscribe with a
// wildcard. The log says that they wait. When the shard is back they get every retained message, once.
//
//test:long
func TestRetainedSendWaitsForShard(t *testing.T) {
	scenario(t, usual(5, 3), func(s scene) {
		const topics = 30
		writer := s.connect(s.running, s.ready()[0], mqttPort, &packet.Connect{Version: packet.V5, ClientID: "writer", CleanStart: true}, time.Minute)
		for i := range topics {
			if writer == nil || !writer.Publish(s.running, &packet.Publish{Topic: fmt.Append(nil, "all/", i), QoS: packet.QoS1, Retain: true, Payload: []byte("v")}) {
				s.t.Fatal("a retained message is not acknowledged")
			}
		}
		writer.Disconnect()
		var off []*machine
		for _, replica := range s.ready()[0].Node().Overview(s.running).Shards[0].Replicas[:2] {
			off = append(off, s.machines()[slices.IndexFunc(s.machines(), func(m *machine) bool { return m.Name == replica.Node })])
		}
		s.kill(off...)
		time.Sleep(grace)
		var readers sync.WaitGroup
		served := map[uint32]int{} // by Session Expiry Interval
		for i := 0; served[0] < 2 || served[3600] < 2; i++ {
			if i == 40 {
				s.t.Fatal("no client can connect")
			}
			hello := &packet.Connect{Version: packet.V5, ClientID: fmt.Sprint("reader", i), HasSessionExpiry: true, SessionExpiry: uint32(i % 2 * 3600)}
			c := s.connect(s.running, pick(s.r, s.ready()...), mqttPort, hello, time.Second)
			if c == nil { // its session is in a shard without a majority
				continue
			}
			served[hello.SessionExpiry]++
			readers.Go(func() { c.expectAll("all/#", topics) })
		}
		time.Sleep(40 * time.Second)
		if !s.HasLogged("still waiting for their retained messages") {
			s.Violate(servertest.Register, "", "no node warns that subscriptions wait")
		}
		for _, m := range off {
			s.start(m)
		}
		readers.Wait()
	})
}

// expectAll subscribes, and expects this many different retained messages within two minutes.
func (c *conn) expectAll(filter string, topics int) {
	defer c.Disconnect()
	c.Send(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: filter, QoS: packet.QoS1}}})
	got := map[string]bool{}
	for end := time.Now().Add(2 * time.Minute); len(got) < topics && !c.Ended && time.Now().Before(end); {
		p := c.Next(end)
		c.Answer(p)
		if m, is := p.(*packet.Publish); is {
			if got[string(m.Topic)] || !m.Retain {
				c.w.Violate(servertest.Register, c.Client, "%s gets %s twice, or without RETAIN", c.Client, m.Topic)
			}
			got[string(m.Topic)] = true
		}
	}
	if len(got) < topics {
		c.w.Violate(servertest.Register, c.Client, "%s gets %d of %d retained messages", c.Client, len(got), topics)
	}
}
