package cluster

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestScenarioClosed: what a connection handed over before it closed goes on to
// its end, though the shards concerned are away at the time: messages of each QoS,
// retained and not, and subscriptions; then the session is detached and drained. What
// the client publishes on its next connection comes after it.
func TestScenarioClosed(t *testing.T) {
	skipIfShort(t)
	testScenarioClosed(t, 3)
}

func testScenarioClosed(t *testing.T, size int) {
	for _, expiry := range []uint32{0, 3600} {
		runCase(t, fmt.Sprintf("expiry %d", expiry), func(t *testing.T) {
			c := newSized(t, size, 2)
			if size == 5 {
				c.fronts["n3"] = "n5" // not the publisher's node
			}
			c.lead(1, "n2")
			c.lead(2, "n3")
			sub := c.at("n3").open(t, c.clientIn(2, "sub"), true, 3600)
			sub.subscribe("f/+", 2)
			id, topic := c.clientIn(1, "pub"), c.topicIn(2, "r")
			pub := c.at("n1").open(t, id, true, expiry)
			c.net.hold(c.on("n1"), "n2")
			c.net.hold(c.on("n1"), "n3")
			none := func(error) {}
			pub.link.Retain(retainedMessage(topic, 0, "1"), func() {})
			pub.link.Publish(retainedMessage(topic, 1, "2"), none)
			pub.link.Retain(retainedMessage(topic, 0, "3"), func() {})
			pub.link.Publish(message("f/1", 1, "1"), none)
			if expiry > 0 {
				pub.link.Received(7, false, message("f/2", 2, "2"), none)
				pub.link.Subscribe([]*shoalpb.Subscription{{Filter: "own", Qos: 1}}, func([]bool, error) {})
			} else {
				pub.link.Publish(message("f/2", 2, "2"), none)
			}
			pub.link.Close(session.CloseRequest{})
			pub.link.Publish(message("f/3", 1, "too late"), none)
			c.net.heal()
			again := c.at("n2").open(t, id, false, expiry)
			if again.opened.Present != (expiry > 0) {
				t.Errorf("opened %+v", again.opened)
			}
			again.publish("f/1", 1, "3")
			again.retain(map[string]string{topic: "4"})
			eventually(t, "messages", func() error { return contains(sub.in.payloads(), []string{"1", "2", "3"}) })
			if got := fmt.Sprint(sub.in.payloadsOf("f/1")); got != "[1 3]" {
				t.Errorf("the subscriber got %s", got)
			}
			eventually(t, "register", func() error {
				got, err := c.at("n1").registers(topic)
				if err == nil && got[topic] != "4" {
					err = fmt.Errorf("%v is retained", got)
				}
				return err
			})
			if expiry > 0 {
				c.at("n3").open(t, "other", true, 0).publish("own", 1, "own")
				eventually(t, "subscription", func() error { return contains(again.in.payloads(), []string{"own"}) })
			}
			eventually(t, "drained", func() error {
				if p := c.at("n1").Process(); p.Knows(id) {
					return errors.New("the process knows the connection")
				}
				return nil
			})
		})
	}
}

// TestScenarioClosedLeaderless: the register of a retained message of QoS 0 has no
// leader when the connection ends, or is taken over. The message, and an
// empty one, are in their registers later. What the next connection publishes is newer.
func TestScenarioClosedLeaderless(t *testing.T) {
	skipIfShort(t)
	testScenarioClosedLeaderless(t, 3)
}

func testScenarioClosedLeaderless(t *testing.T, size int) {
	for _, takenOver := range []bool{false, true} {
		runCase(t, fmt.Sprintf("taken over %t", takenOver), func(t *testing.T) {
			c := newSized(t, size, 2)
			id, kept, cleared := c.clientIn(1, "pub"), c.topicIn(2, "kept"), c.topicIn(2, "cleared")
			pub := c.at("n1").open(t, id, true, 0)
			pub.retain(map[string]string{kept: "old", cleared: "old"})
			c.net.filter(func(m raftnet.Message) (<-chan struct{}, bool) { return nil, m.Group == 2 })
			eventually(t, "shard 2 has no leader", func() error {
				for _, n := range c.up() {
					if g := n.replicas.Get(2); g != nil && g.Leads() {
						return errors.New(n.config.NodeID + " leads it")
					}
				}
				return nil
			})
			pub.link.Retain(retainedMessage(kept, 0, "new"), func() {})
			pub.link.Retain(retainedMessage(cleared, 0, ""), func() {})
			want, acked := "new", make(chan error, 1)
			if takenOver {
				want = "newest"
				next := c.at("n2").open(t, id, false, 0)
				next.link.Publish(retainedMessage(kept, 1, want), func(err error) { acked <- err })
			} else {
				pub.link.Close(session.CloseRequest{})
				acked <- nil
			}
			time.Sleep(time.Second)
			c.net.filter(nil)
			if err := wait(t, "PUBACK", acked); err != nil {
				t.Fatal(err)
			}
			for _, n := range c.up() {
				eventually(t, "registers", func() error {
					got, err := n.registers("#")
					if err == nil && !maps.Equal(got, map[string]string{kept: want}) {
						err = fmt.Errorf("%s reads %v", n.config.NodeID, got)
					}
					return err
				})
			}
		})
	}
}
