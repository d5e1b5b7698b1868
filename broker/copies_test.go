package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// copies describes the next count messages, sorted: identifiers, QoS, and a star for RETAIN 1.
func copies(c *mqtttest.Client, count int) string {
	list := make([]string, count)
	for i := range list {
		p := mqtttest.Expect[*packet.Publish](c)
		slices.Sort(p.SubscriptionIDs)
		list[i] = fmt.Sprintf("%v q%d%s", p.SubscriptionIDs, p.QoS, strings.Repeat("*", number(p.Retain)))
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}

func identify(c *mqtttest.Client, id uint32, s packet.Subscription) {
	c.SubscribeWith(packet.Subscribe{SubscriptionID: id, Subscriptions: []packet.Subscription{s}})
}

// TestSingleCopy: subscriptions without an identifier share a copy. With Config.SingleCopy all do.
func TestSingleCopy(t *testing.T) {
	for single, want := range map[bool]string{false: "[1] q0*, [2] q1, [] q1", true: "[1 2] q1*"} {
		n := start(t, func(c *broker.Config) { c.SingleCopy = single })
		sub := n.connect(packet.V5, "s")
		sub.AutoAck = true
		identify(sub, 0, packet.Subscription{Filter: "#"})
		identify(sub, 1, packet.Subscription{Filter: "x/#", RetainAsPublished: true})
		identify(sub, 0, packet.Subscription{Filter: "+/door", QoS: 1})
		identify(sub, 2, packet.Subscription{Filter: "x/door", QoS: 2})
		n.retain(n.connect(packet.V5, "p"), "x/door", "open", 1)
		if got := copies(sub, strings.Count(want, "q")); got != want {
			t.Errorf("single copy: %t: got %s, want %s", single, got, want)
		}
		sub.ExpectNothing()
	}
}

// TestCopyIsValueOfItsOwnRetainedSend: a live message stands in for the retained one in the copy of each subscription that
// waits for it, and in no other.
func TestCopyIsValueOfItsOwnRetainedSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for qos := packet.QoS0; qos <= packet.QoS1; qos++ {
			n := startPiped(t)
			sub := n.connect(packet.V5, "s")
			sub.AutoAck = true
			identify(sub, 1, packet.Subscription{Filter: "x/#", QoS: qos})
			n.cluster.SetRetained(retained("x/door", "shut", 1))
			n.cluster.Hold(brokertest.Retained)
			identify(sub, 2, packet.Subscription{Filter: "x/door", QoS: qos})
			identify(sub, 2, packet.Subscription{Filter: "x/+", QoS: qos})
			identify(sub, 0, packet.Subscription{Filter: "#", QoS: qos})
			n.retain(n.connect(packet.V5, "p"), "x/door", "open", 1)
			if got, want := copies(sub, 4), fmt.Sprintf("[1] q%d, [2] q%[1]d*, [2] q%[1]d*, [] q%[1]d*", qos); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
			n.cluster.ReleaseAll(brokertest.Retained)
			sub.ExpectNothing()
		}
	})
}
