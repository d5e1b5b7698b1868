package broker_test

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestReasonStringNamesTheCause: also where two causes have one Reason Code, and their answers wait for each other.
func TestReasonStringNamesTheCause(t *testing.T) {
	oddProperty := (&packet.MessageProperties{UserProperties: []packet.UserProperty{{Key: "unit", Value: "kg\u0085"}}}).AppendForward(nil)
	refused := []struct {
		topic      string
		properties []byte
		reason     string
	}{
		{"plant/oven-7\n", nil, "the topic has the control character U+000A"},
		{"$SYS/x", nil, "only the server"},
		{"plant/a", oddProperty, "control character U+0085"},
	}
	c := start(t).connect(packet.V5, "c")
	for _, qos := range []packet.QoS{1, 2} {
		for _, x := range refused {
			c.Write(&packet.Publish{Topic: []byte(x.topic), Forward: x.properties, QoS: qos, PacketID: c.NextID()})
		}
		for _, x := range refused {
			if p := mqtttest.Expect[*packet.Ack](c); !p.Code.Failed() || !strings.Contains(p.ReasonString, x.reason) {
				t.Errorf("%q with QoS %d gets %v: %q", x.topic, qos, p.Code, p.ReasonString)
			}
		}
	}
}
