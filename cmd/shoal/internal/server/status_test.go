package server_test

import (
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/worldtest"
)

const siteStatus = "$SYS/clients/site%2F7/status"

// statusOf receives messages until one tells the status of the client site/7.
func statusOf(c *mqtttest.Client) (p *packet.Publish, connection string) {
	for p = mqtttest.Expect[*packet.Publish](c); string(p.Topic) != siteStatus; {
		p = mqtttest.Expect[*packet.Publish](c)
	}
	properties, err := packet.ParseForward(p.Forward)
	for _, u := range properties.UserProperties {
		if err == nil && u.Key == "connection" {
			connection = u.Value
		}
	}
	return p, connection
}

// TestClientStatus: with client-status on, subscribers learn when a connection begins and when it
// ends, and new subscribers get the present status. The filter # does not match it, and no client
// can publish it.
func TestClientStatus(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		d := startNode(t, "--client-status", "--shards=2")
		connect := func(id string) *mqtttest.Client {
			c := d.Dial(packet.V5)
			c.Connect(mqtttest.ID(id))
			return c
		}
		all, watch := connect("all"), connect("watch")
		all.Subscribe("#", 0)
		watch.Write(&packet.Subscribe{PacketID: watch.NextID(), Subscriptions: []packet.Subscription{{Filter: "$SYS/clients/+/status"}}})
		for subscribed := false; !subscribed; { // the statuses of these two clients may come before SUBACK
			p, err := watch.Receive(mqtttest.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			ack, is := p.(*packet.Suback)
			if subscribed = is; is && ack.Codes[0] != 0 {
				t.Fatalf("SUBACK %s", ack.Codes[0])
			}
		}
		site := connect("site/7")
		p, online := statusOf(watch)
		if string(p.Payload) != "online" || online == "" || p.Retain {
			t.Errorf("a connection begins with %s (retain %t), %q", p.Payload, p.Retain, online)
		}
		late := connect("late")
		late.Subscribe(siteStatus, 0)
		if p, connection := statusOf(late); string(p.Payload) != "online" || connection != online || !p.Retain {
			t.Errorf("a new subscriber gets %s (retain %t) of connection %s, not %s", p.Payload, p.Retain, connection, online)
		}
		site.Write(&packet.Publish{Topic: []byte(siteStatus), Payload: []byte("dead"), QoS: 1, PacketID: site.NextID()})
		if ack := mqtttest.Expect[*packet.Ack](site); ack.Code != packet.CodeTopicNameInvalid {
			t.Errorf("a client publishes its status: %s", ack.Code)
		}
		site.Write(&packet.Disconnect{})
		if p, connection := statusOf(late); string(p.Payload) != "offline" || connection != online || p.Retain {
			t.Errorf("then %s (retain %t) of connection %s, not %s", p.Payload, p.Retain, connection, online)
		}
		all.ExpectNothing()
	})
}
