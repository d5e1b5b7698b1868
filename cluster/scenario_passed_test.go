package cluster

import (
	"fmt"
	"slices"
	"testing"
)

// bar has the clients of the first members receive nothing any more, and returns the
// others.
func (g shareGroup) bar(most int) (free shareGroup) {
	for i, m := range g {
		if i < most {
			m.in.barred.Store(true)
		} else {
			free = append(free, m)
		}
	}
	return free
}

// TestSharedPassedOn: what some members may not receive reaches the others, wherever
// they are, once: durable and transient ones, with each QoS, from transient and from
// durable publishers. When nobody is left it is dropped and counted.
func TestSharedPassedOn(t *testing.T) {
	skipIfShort(t)
	for what, expiry := range map[string]uint32{"transient": 0, "durable": 100} {
		runCase(t, what, func(t *testing.T) {
			c := newCluster(t, 3, 3)
			g := c.join("member", expiry, 2)
			c.expectPassedOn(g, g.bar(len(g)-1))
		})
	}
}

// expectPassedOn publishes to members of whom only some may receive anything.
func (c *testCluster) expectPassedOn(g, free shareGroup) {
	t := c.t
	want := slices.Concat(c.publishAll("one", 1, 40), c.publishAll("two", 2, 40))
	p := c.node("n1").open(t, "publisher", true, 100)
	for id := range uint16(40) {
		want = append(want, fmt.Sprint("received-", id))
		done := make(chan error, 1)
		p.link.Received(id+1, false, message(shareTopic, 2, want[len(want)-1]), func(err error) { done <- err })
		if err := wait(t, "PUBREC", done); err != nil {
			t.Fatal(err)
		}
	}
	free.expectOnce(t, want)

	free.bar(len(free))
	missed := c.missed()
	for qos := range uint32(2) {
		if qos == 0 {
			c.node("n1").PublishQoS0(message(shareTopic, qos, "for nobody"))
		} else {
			p.publish(shareTopic, qos, "for nobody")
		}
		missed++
		eventually(t, "a message for nobody is counted", func() error {
			if n := c.missed(); n != missed {
				return fmt.Errorf("counted %d, not %d", n, missed)
			}
			return nil
		})
	}

	free[0].in.barred.Store(false)
	for _, n := range c.up() {
		c.reach(free, n)
	}
	for _, m := range g {
		if got := m.in.payloads(); m.in.barred.Load() && len(got) > 0 {
			t.Errorf("%s has a member who may receive nothing and got %q", m.n.config.NodeID, got)
		}
	}
}

// reach publishes with QoS 0, which may be lost, until a member has got some.
func (c *testCluster) reach(g shareGroup, n *testNode) {
	before, sent := len(g.got()), 0
	eventually(c.t, "QoS 0 from "+n.config.NodeID, func() error {
		if len(g.got()) > before {
			return nil
		}
		sent++
		n.PublishQoS0(message(shareTopic, 0, fmt.Sprintf("loose-%s-%d", n.config.NodeID, sent)))
		return fmt.Errorf("%d messages sent", sent)
	})
}

// missed counts the messages that found no member of a Shared Subscription, and what
// else was lost between nodes.
func (c *testCluster) missed() (count int) {
	count = dropped(c.t, c.up())
	for id := range uint32(c.parts) {
		count += int(c.stats(id + 1).NoMember)
	}
	return count
}
