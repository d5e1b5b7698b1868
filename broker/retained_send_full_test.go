package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRetainedSendAfterFullQueue: while a client slowly takes retained messages, its queue is full, and new messages of
// topics that the retained send has not reached are dropped. The send must bring them. Otherwise the client keeps an older
// one, or has none, for ever.
func TestRetainedSendAfterFullQueue(t *testing.T) {
	for name, policy := range map[string]shoalpb.QueuePolicy{
		"drop new": shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW, "drop oldest": shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST,
	} {
		t.Run(name, func(t *testing.T) {
			n := start(t, func(c *broker.Config) {
				c.Client.MaxInFlight, c.Client.MaxQueuedMessages = 1, 2
				c.Client.Queue = &shoalpb.QueueLimits{Policy: policy}
			})
			for i := range 150 { // more than a page
				n.cluster.SetRetained(retained(fmt.Sprintf("t/%03d", i), "old", 1))
			}
			pub, sub := n.connect(packet.V5, "p"), n.connect(packet.V5, "s")
			sub.Subscribe("t/+", 1)
			n.retain(pub, "t/120", "1", 1) // waits in the queue
			n.retain(pub, "t/120", "2", 1)
			n.retain(pub, "t/130", "3", 1)
			n.retain(pub, "t/140", "4", 1)
			sub.AutoAck = true
			got := map[string]string{}
			for got["t/149"] == "" {
				p := sub.Next().(*packet.Publish)
				got[string(p.Topic)] = string(p.Payload)
			}
			if len(got) != 150 {
				t.Errorf("%d topics of 150", len(got))
			}
			for topic, want := range map[string]string{"t/120": "2", "t/130": "3", "t/140": "4"} {
				if got[topic] != want {
					t.Errorf("%s has %q, and the client %q", topic, want, got[topic])
				}
			}
		})
	}
}

// TestRetainedSendAfterFullOutput is the same for QoS 0: the client does not read, and its output is full.
func TestRetainedSendAfterFullOutput(t *testing.T) {
	n := start(t, func(c *broker.Config) { c.MaxOutputBytes = 100 << 10 })
	n.piped = true
	long := strings.Repeat("x", 1000)
	for i := range 150 {
		n.cluster.SetRetained(retained(fmt.Sprintf("t/%03d", i), long, 0))
	}
	sub := n.connect(packet.V5, "s")
	n.piped = false
	pub := n.connect(packet.V5, "p")
	sub.Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "t/+"}}})
	await(t, "the retained send to wait", func() bool { return n.metric("shoal_messages_delivered_total") > 60 })
	n.retain(pub, "t/140", "1", 0)
	for range 100 {
		pub.Publish("t/live", long, 0)
	}
	n.retain(pub, "t/140", "2"+long, 0)
	if n.metric("shoal_messages_dropped_total") == 0 {
		t.Fatal("the output is not full")
	}
	got := map[string]string{}
	for got["t/149"] == "" {
		if p, ok := sub.Next().(*packet.Publish); ok {
			got[string(p.Topic)] = string(p.Payload)
		}
	}
	if want := "2" + long; got["t/140"] != want {
		t.Errorf("the client has %.5q, not %.5q", got["t/140"], want)
	}
}
