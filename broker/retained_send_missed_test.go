package broker_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// slowClient has subscribed to "flood", takes one message at a time, and has a queue of four.
type slowClient struct {
	*node
	pub, sub *mqtttest.Client
	held     *packet.Publish // not acknowledged yet
	values   map[string]string
}

// withSlowClient runs a test with both policies that drop messages. The client's queue is full.
func withSlowClient(t *testing.T, test func(t *testing.T, c *slowClient)) {
	t.Parallel()
	for _, policy := range []shoalpb.QueuePolicy{shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW, shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST} {
		t.Run(policy.String(), func(t *testing.T) {
			n := start(t, func(c *broker.Config) {
				c.Client.MaxInFlight, c.Client.MaxQueuedMessages = 1, 4
				c.Client.Queue = &shoalpb.QueueLimits{Policy: policy}
			})
			c := &slowClient{node: n, pub: n.connect(packet.V5, "p"), sub: n.connect(packet.V5, "s"), values: map[string]string{}}
			c.sub.Subscribe("flood", 1)
			test(t, c)
		})
	}
}

// flood overfills the queue.
func (c *slowClient) flood() {
	for range 6 {
		c.pub.Publish("flood", "x", 1)
	}
}

// step acknowledges a message and reads the next one. It reports whether there was one.
func (c *slowClient) step() bool {
	if c.held != nil {
		c.sub.Write(&packet.Ack{Type: packet.TypePuback, PacketID: c.held.PacketID})
	}
	c.held = nil
	for _, p := range c.sub.Ping() {
		p := p.(*packet.Publish)
		if _, known := c.values[string(p.Topic)]; !known && !p.Retain && string(p.Topic) != "flood" {
			c.t.Errorf("the first value is %s", mqtttest.Describe(p))
		}
		if c.values[string(p.Topic)] = string(p.Payload); p.QoS > 0 {
			c.held = p
		}
	}
	return c.held != nil
}

func (c *slowClient) drain() {
	for c.step() {
	}
}

// TestRetainedSendComesBack: a topic gets its first retained message after the retained send has asked for its page, or
// whether there is any. The client's queue is full.
func TestRetainedSendComesBack(t *testing.T) {
	for _, op := range []brokertest.Op{brokertest.Retained, brokertest.AnyRetained} {
		t.Run(string(op), func(t *testing.T) {
			withSlowClient(t, func(t *testing.T, c *slowClient) {
				if op == brokertest.Retained {
					c.cluster.SetRetained(retained("t/z", "old", 1))
				}
				c.cluster.Hold(op)
				c.sub.Subscribe("t/+", 1)
				c.flood()
				for i := range 10 { // more than the queue holds
					c.retain(c.pub, fmt.Sprint("t/", i), "new", 1)
				}
				c.flood()
				c.cluster.ReleaseAll(op)
				c.drain()
				for i := range 10 {
					if got := c.values[fmt.Sprint("t/", i)]; got != "new" {
						t.Errorf("t/%d is %q", i, got)
					}
				}
				if held := c.metric("shoal_memory_held_bytes", "replays"); held != 0 {
					t.Errorf("the retained send still holds %v bytes", held)
				}
			})
		})
	}
}

// TestRetainedSendUnderFlood: the client's queue is full all the time, and one topic changes all the time. The client gets
// the values of all others meanwhile, and the last one of that topic afterwards.
func TestRetainedSendUnderFlood(t *testing.T) {
	withSlowClient(t, func(t *testing.T, c *slowClient) {
		const topics = 12
		for i := range topics {
			c.cluster.SetRetained(retained(fmt.Sprintf("t/%02d", i), "old", 1))
		}
		c.flood()
		c.step()
		c.sub.Subscribe("t/+", 1)
		for round := 0; c.values[fmt.Sprintf("t/%02d", topics-1)] == ""; round++ {
			if round > 20*topics {
				t.Fatalf("the client has only %v", c.values)
			}
			c.flood()
			c.retain(c.pub, "t/01", strconv.Itoa(round), 1)
			if queued := c.metric("shoal_messages_queued"); queued > 5 {
				t.Fatalf("%v messages are queued", queued)
			}
			c.step()
		}
		c.drain()
		if len(c.values) != topics+1 || c.values["t/01"] == "old" {
			t.Errorf("the client has %v", c.values)
		}
	})
}

// TestRetainedSendMissesTooMany: more topics are lost than a retained send remembers.
func TestRetainedSendMissesTooMany(t *testing.T) {
	withSlowClient(t, func(t *testing.T, c *slowClient) {
		const topics = 40
		c.cluster.SetRetained(retained("t/z", "old", 1))
		c.cluster.Hold(brokertest.Retained)
		c.sub.Subscribe("t/+", 1)
		c.flood()
		for i := range topics {
			c.retain(c.pub, fmt.Sprint("t/", i, strings.Repeat("x", 60_000)), "new", 1)
		}
		c.cluster.ReleaseAll(brokertest.Retained)
		if held := c.metric("shoal_memory_held_bytes", "replays"); held > 1200<<10 {
			t.Errorf("the retained send holds %v bytes", held)
		}
		if c.drain(); len(c.values) != topics+2 {
			t.Errorf("the client has %d topics", len(c.values))
		}
	})
}

// TestRetainedSendUnderFloodOfQoS0: the client's output is full all the time.
func TestRetainedSendUnderFloodOfQoS0(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startPiped(t, func(c *broker.Config) { c.MaxOutputBytes = 4 << 20 })
		n.cluster.SetRetained(retained("t/a", "value", 0))
		sub := n.connect(packet.V5, "s")
		sub.Subscribe("flood", 0)
		flood := &shoalpb.Message{Topic: "flood", Payload: make([]byte, 100_000)}
		n.cluster.Hold(brokertest.Retained)
		sub.Subscribe("t/+", 0)
		for round := range 200 {
			for range 50 {
				n.broker.Deliver(flood, nil)
			}
			if round == 0 {
				n.cluster.ReleaseAll(brokertest.Retained)
			}
			if string(mqtttest.Expect[*packet.Publish](sub).Topic) == "t/a" {
				sub.Close()
				return
			}
		}
		t.Error("the retained message does not come")
		sub.Close()
	})
}
