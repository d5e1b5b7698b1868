package cluster

import (
	"errors"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestScenarioBehindOwnQoS2: a QoS 2 message waits in the outbox of its publisher's shard, whose leader cannot reach the
// leader of the other shard. The client connects again and publishes a newer message, which takes no outbox. Subscribers
// get the newer one last, and it is the one that stays retained.
func TestScenarioBehindOwnQoS2(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		for _, tc := range []struct {
			name          string
			retain, clean bool
			qos           uint32
		}{
			{"retained", true, false, 1},
			{"retained-clean", true, true, 1},
			{"clean", false, true, 2},
		} {
			c.lead(0, "n1")
			c.lead(1, "n2")
			c.lead(2, "n3")
			n, id, topic := c.node("n1"), c.clientIn(1, tc.name), c.topicIn(2, tc.name)
			sub := n.open(t, c.clientIn(2, "sub-"+tc.name), true, 3600)
			sub.subscribe(topic, 2)
			first := n.open(t, id, true, 3600)
			c.settled()
			c.net.hold("n2", "n3")
			first.link.Received(1, false, &shoalpb.Message{Topic: topic, Qos: 2, Retain: tc.retain, Payload: []byte("old"), Publisher: id}, func(error) {})
			eventually(t, "the publisher's shard has the message", func() error {
				if c.stats(1).OutboxEntries == 0 && len(sub.in.payloads()) == 0 {
					return errors.New("its outbox is empty")
				}
				return nil
			})
			first.link.Close(session.CloseRequest{})
			second := n.open(t, id, tc.clean, 0)
			done := make(chan error, 1)
			second.link.Publish(&shoalpb.Message{Topic: topic, Qos: tc.qos, Retain: tc.retain, Payload: []byte("new"), Publisher: id}, func(err error) { done <- err })
			eventually(t, "the first connection has drained, and the second one is answered or waits", func() error {
				if !first.link.(*link.Link).HasDrained() || len(done) == 0 && !c.waitsForMessages(1, id, second) {
					return errors.New("not yet")
				}
				return nil
			})
			c.net.heal()
			c.must(wait(t, "the newer message", done))
			eventually(t, "deliveries", func() error {
				if len(sub.in.payloads()) < 2 {
					return errors.New("one is missing")
				}
				return nil
			})
			if got := sub.in.payloads(); len(got) != 2 || got[0] != "old" {
				t.Errorf("%s: the subscriber gets %v", tc.name, got)
			}
			if got, err := n.registers(topic); err != nil || tc.retain && got[topic] != "new" {
				t.Errorf("%s: %v is retained, %v", tc.name, got, err)
			}
		}
	})
}

// waitsForMessages reports whether a connection waits for others, of which only messages are left.
func (c *testCluster) waitsForMessages(group uint32, id string, x *client) (waits bool) {
	c.shard(group, func(m *shard.Machine) {
		others, _, _ := m.Others(id, x.link.(*link.Link).Conn())
		waits = len(others) == 1 && others[0].Node == ""
	})
	return waits
}
