package broker_test

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestDeniedWillIsDropped: only with DropDeniedWill, a client is admitted whose Will is denied or has a reserved topic.
// The cluster never gets that Will. An invalid Will is still refused, and an allowed one is kept.
func TestDeniedWillIsDropped(t *testing.T) {
	for _, v := range []packet.Version{packet.V31, packet.V311, packet.V5} {
		for _, drops := range []bool{false, true} {
			t.Run(fmt.Sprint(v, " drops=", drops), func(t *testing.T) {
				n, rules := ruled(t, func(c *broker.Config) { c.DropDeniedWill = drops })
				rules.deny("secret", "", "")
				dropped := 0.0
				for i, test := range []struct {
					topic    string
					isDenied bool
				}{{"secret/state", true}, {"$SYS/broker/uptime", true}, {"open/state", false}} {
					c := n.dial(v)
					ack := c.TryConnect(mqtttest.ID(fmt.Sprint("c", i)), func(p *packet.Connect) {
						p.Will = &packet.Will{Topic: test.topic, Payload: []byte("0"), QoS: 1, Retain: true}
					})
					if test.isDenied && !drops {
						if ack.Code != packet.CodeNotAuthorized {
							t.Errorf("%s: CONNACK %s", test.topic, ack.Code)
						}
						continue
					}
					c.Publish("open/data", "1", 1)
					if test.isDenied {
						dropped++
					}
					opens := n.cluster.Requests()
					if will := opens[len(opens)-1].Will; (will == nil) != test.isDenied {
						t.Errorf("%s: the cluster has the Will %v", test.topic, will)
					}
				}
				if got := n.metric("shoal_wills_denied_total"); got != dropped {
					t.Errorf("%v Wills are counted, want %v", got, dropped)
				}
				invalid := n.dial(packet.V5).TryConnect(func(p *packet.Connect) { p.Will = &packet.Will{Topic: "secret/#"} })
				if invalid.Code != packet.CodeTopicNameInvalid {
					t.Errorf("an invalid Will gets %s", invalid.Code)
				}
			})
		}
	}
}
