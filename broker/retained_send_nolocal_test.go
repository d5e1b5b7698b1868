package broker_test

import (
	"testing"
	"testing/synctest"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestRetainedSendNoLocal: a client's own message reaches it through an older subscription. It is not the retained message of a
// new one with No Local, so RETAIN is 0 ([MQTT-3.3.1-12]), and the new one still gets its retained message with RETAIN 1.
func TestRetainedSendNoLocal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startPiped(t)
		sub := n.connect(packet.V5, "s")
		sub.Subscribe("a", 1)
		n.cluster.SetRetained(retained("a", "old", 1))
		n.cluster.Hold(brokertest.Retained)
		sub.SubscribeAll(packet.Subscription{Filter: "+", QoS: 1, NoLocal: true})
		sub.AutoAck = true
		sub.Write(&packet.Publish{Topic: []byte("a"), Payload: []byte("own"), Retain: true})
		if p := sub.ExpectPublish("a", "own"); p.Retain {
			t.Errorf("got %s", mqtttest.Describe(p))
		}
		n.cluster.SetRetained(retained("a", "new", 1))
		n.cluster.ReleaseAll(brokertest.Retained)
		if p := sub.ExpectPublish("a", "new"); !p.Retain {
			t.Errorf("got %s", mqtttest.Describe(p))
		}
	})
}
