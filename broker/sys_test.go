package broker_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/sys"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// oneNode is a cluster of one node, for the topics below $SYS. Its version is what changes.
type oneNode struct{ version atomic.Int64 }

func (s *oneNode) Publishes() bool { return s.version.Load() > 0 }

func (s *oneNode) Survey(context.Context) *sys.Cluster {
	return &sys.Cluster{Nodes: []sys.Node{{Name: "a", Version: fmt.Sprint(s.version.Load()), Figures: sys.Figures{}}}}
}

func withSystem(s *oneNode) func(*broker.Config) {
	return func(c *broker.Config) { c.SysInterval, c.Sys = 20*time.Millisecond, s }
}

const (
	oneVersion = "$SYS/broker/version"
	ofNode     = "$SYS/brokers/a/version"
)

// systemTopics are all that oneNode has, in order.
var systemTopics = []string{ofNode, "$SYS/brokers", oneVersion}

func expectSystem(t *testing.T, c *mqtttest.Client, topics ...string) {
	t.Helper()
	for _, want := range topics {
		p := mqtttest.Expect[*packet.Publish](c)
		if string(p.Topic) != want || !p.Retain || p.QoS != 0 {
			t.Fatalf("got %s (retain %t), want %s", mqtttest.Describe(p), p.Retain, want)
		}
	}
	c.ExpectNothing()
}

// expectChange waits until the client learns of version 1. The first publication may still have
// the values that the client got when it subscribed.
func expectChange(t *testing.T, c *mqtttest.Client) *packet.Publish {
	t.Helper()
	for {
		p := mqtttest.Expect[*packet.Publish](c)
		switch {
		case string(p.Topic) != oneVersion:
			t.Fatalf("got %s", mqtttest.Describe(p))
		case string(p.Payload) == "shoal version 1":
			return p
		}
	}
}

// TestSystemTopics: a new subscription gets the present values after its SUBACK, as retained
// messages, and then what changes.
func TestSystemTopics(t *testing.T) {
	for _, v := range []packet.Version{packet.V31, packet.V311, packet.V5} {
		for _, durable := range []bool{false, true} {
			t.Run(fmt.Sprint(v, " durable ", durable), func(t *testing.T) {
				s := new(oneNode)
				n := start(t, withSystem(s))
				var c *mqtttest.Client
				if durable {
					c, _ = n.durable(v, "c")
				} else {
					c = n.connect(v, "c")
				}
				c.Subscribe("#", 1)
				c.Subscribe("+/broker/version", 1)
				c.ExpectNothing()
				c.Subscribe("$SYS/#", 2)
				expectSystem(t, c, systemTopics...)
				c.Subscribe("$SYS/broker/version", 0)
				expectSystem(t, c, oneVersion)
				c.Unsubscribe("$SYS/#")
				s.version.Store(1)
				if p := expectChange(t, c); p.Retain || p.QoS != 0 {
					t.Errorf("a change has RETAIN %t, QoS %d", p.Retain, p.QoS)
				}
				c.ExpectNothing()
			})
		}
	}
}

// TestSystemTopicsOptions: subscription options have their usual effect.
func TestSystemTopicsOptions(t *testing.T) {
	for _, durable := range []bool{false, true} {
		t.Run(fmt.Sprint("durable ", durable), func(t *testing.T) {
			s := new(oneNode)
			n := start(t, withSystem(s))
			c := n.dial(packet.V5)
			options := []mqtttest.Option{mqtttest.ID("c")}
			if durable {
				options = append(options, mqtttest.Expiry(100))
			}
			c.Connect(options...)
			subscribe := func(handling byte, topics ...string) {
				t.Helper()
				c.SubscribeWith(packet.Subscribe{SubscriptionID: 7, Subscriptions: []packet.Subscription{
					{Filter: "$SYS/+/version", RetainHandling: handling, RetainAsPublished: true},
				}})
				expectSystem(t, c, topics...)
			}
			subscribe(2)
			subscribe(1)
			subscribe(0, oneVersion)
			c.Unsubscribe("$SYS/+/version")
			subscribe(1, oneVersion)
			s.version.Store(1)
			p := expectChange(t, c)
			if !p.Retain || fmt.Sprint(p.SubscriptionIDs) != "[7]" {
				t.Errorf("a change has RETAIN %t, identifiers %v", p.Retain, p.SubscriptionIDs)
			}
			c.SubscribeAll(packet.Subscription{Filter: "$share/g/$SYS/#"})
			c.ExpectNothing()
		})
	}
}

// TestSystemTopicsForbidden: the rules decide what a client may read, and a client that tries to
// publish is told why it may not.
func TestSystemTopicsForbidden(t *testing.T) {
	n, r := ruled(t, withSystem(new(oneNode)))
	r.deny("", "", "$SYS/brokers/")
	c := n.connect(packet.V5, "c")
	c.Subscribe("$SYS/#", 0)
	expectSystem(t, c, "$SYS/brokers", oneVersion)
	c.Write(&packet.Publish{Topic: []byte(oneVersion), QoS: 1, PacketID: 9})
	if p := mqtttest.Expect[*packet.Ack](c); p.Code != packet.CodeTopicNameInvalid || !strings.Contains(p.ReasonString, "only the server") {
		t.Errorf("PUBACK %s (%s)", p.Code, p.ReasonString)
	}
}
