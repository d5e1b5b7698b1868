package cluster

import (
	"errors"
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func TestOneNodeServes(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 6)
		n := c.nodes["n1"]
		sub := n.open(t, "sub", true, 3600)
		sub.subscribe("a/+", 1)
		pub := n.open(t, "pub", true, 0)
		pub.publish("a/b", 1, "one")
		pub.publish("a/b", 1, "two")
		sub.expect("one", "two")
	})
}

func TestThreeNodesDurableSubscriber(t *testing.T) {
	for _, parts := range []int{1, 6} {
		runCase(t, fmt.Sprint(parts), func(t *testing.T) {
			c := newCluster(t, 3, parts)
			sub := c.nodes["n1"].open(t, "sub", true, 3600)
			sub.subscribe("a/+", 2)
			var want []string
			for _, name := range c.names {
				pub := c.nodes[name].open(t, "pub-"+name, true, 0)
				for i := range 50 {
					want = append(want, fmt.Sprintf("%s-%d", name, i))
					pub.publish("a/b", 1, want[len(want)-1])
				}
			}
			sub.expect(want...)
		})
	}
}

func TestThreeNodesTransientSubscriber(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 6)
		sub := c.nodes["n1"].open(t, "sub", true, 0)
		sub.subscribe("a/+", 1)
		pub := c.nodes["n2"].open(t, "pub", true, 0)
		var want []string
		for i := range 100 {
			want = append(want, fmt.Sprint(i))
			pub.publish("a/b", 1, want[i])
		}
		sub.expect(want...)
	})
}

func TestQoS2OfDurablePublisherReachesAllOnce(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 6)
		durable := c.nodes["n1"].open(t, "durable", true, 3600)
		durable.subscribe("a/#", 2)
		transient := c.nodes["n3"].open(t, "transient", true, 0)
		transient.subscribe("a/#", 2)
		pub := c.nodes["n2"].open(t, "pub", true, 3600)
		var want []string
		for i := range 100 {
			want = append(want, fmt.Sprint(i))
			m := &shoalpb.Message{Topic: "a/b", Qos: 2, Payload: []byte(want[i])}
			id := uint16(i%7 + 1)
			done := make(chan error, 1)
			pub.link.Received(id, false, m, func(err error) { done <- err })
			if err := wait(t, "received", done); err != nil {
				t.Fatal(err)
			}
			pub.link.Released(id, func(_ bool, err error) { done <- err })
			if err := wait(t, "released", done); err != nil {
				t.Fatal(err)
			}
		}
		durable.expect(want...)
		transient.expect(want...)
	})
}

func TestTakeoverAcrossNodes(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 6)
		first := c.nodes["n1"].open(t, "c", true, 3600)
		first.subscribe("x", 1)
		second := c.nodes["n2"].open(t, "c", false, 3600)
		if !second.opened.Present {
			t.Error("session not present after takeover")
		}
		wait(t, "superseded", first.superseded)
		second.publish("x", 1, "from the second")
		second.expect("from the second")
		if err := wait(t, "publish on the first", first.publishing("x", 1, "late")); err == nil {
			t.Error("the first connection's publish was acknowledged after takeover")
		}
	})
}

// TestNoTakeoverByAnotherUser: a CONNECT of another user ends neither a connection nor
// one that is on its way to its session on the same node.
func TestNoTakeoverByAnotherUser(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 1)
		n := c.nodes["n1"]
		for i := range 20 {
			var said [3]chan error
			for j, payer := range []uint64{1, 2, 1} {
				said[j] = make(chan error, 1)
				if j == 2 { // the first user comes again
					if err := wait(t, "CONNACK", said[0]); err != nil {
						t.Errorf("the first user: %v", err)
					}
					if err := wait(t, "CONNACK", said[1]); !errors.Is(err, session.ErrOtherPayer) {
						t.Errorf("another user: %v", err)
					}
				}
				x := &client{t: t, n: n, in: newInbox(), superseded: make(chan struct{}, 1), lost: make(chan struct{}, 1)}
				r := session.OpenRequest{Client: fmt.Sprint("c", i), Window: 8, Payer: payer, OnlyOwn: true}
				n.Open(r, x, func(l session.Link, _ session.Opened, err error) {
					x.link = l
					said[j] <- err
				})
			}
			if err := wait(t, "CONNACK", said[2]); err != nil {
				t.Errorf("the first user again: %v", err)
			}
		}
	})
}

// TestOlderOpeningEnds: a CONNECT ends an earlier one of its user that is still on its way
// to the session, also if another user's came between them. A client that is gone may look
// as if it waited for long, and would take the session back from the one that is there.
func TestOlderOpeningEnds(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 1)
		n := c.nodes["n1"]
		n.openWith(t, session.OpenRequest{Client: "c", Payer: 1, OnlyOwn: true}, nil)
		asked, answer := make(chan bool), make(chan bool)
		connect := func(payer uint64, waits func() bool) <-chan error {
			said := make(chan error, 1)
			x := &client{t: t, n: n, in: newInbox(), superseded: make(chan struct{}, 1), lost: make(chan struct{}, 1)}
			n.Open(session.OpenRequest{Client: "c", Window: 8, Payer: payer, OnlyOwn: true, Waits: waits}, x, func(l session.Link, _ session.Opened, err error) {
				x.link = l
				said <- err
			})
			return said
		}
		first := connect(1, func() bool { asked <- true; return <-answer })
		wait(t, "the question whether the first still waits", asked)
		other, second := connect(2, nil), connect(1, nil)
		select {
		case err := <-first:
			if !errors.Is(err, session.ErrUndecided) {
				t.Errorf("the first: %v", err)
			}
		default:
			t.Error("the first is on its way still")
		}
		answer <- true
		if err := wait(t, "CONNACK", other); !errors.Is(err, session.ErrOtherPayer) {
			t.Errorf("another user: %v", err)
		}
		if err := wait(t, "CONNACK", second); err != nil {
			t.Errorf("the second: %v", err)
		}
	})
}

// TestTakeoverByOneThatLeaves: a connection is closed by a takeover also when the
// newcomer has gone before its node could see to it.
func TestTakeoverByOneThatLeaves(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		var old []*client
		for i := range 20 {
			id := fmt.Sprint("c", i)
			old = append(old, c.nodes["n1"].open(t, id, true, 0))
			c.nodes["n2"].open(t, id, true, 0).link.Close(session.CloseRequest{})
		}
		for _, o := range old {
			wait(t, "superseded", o.superseded)
		}
	})
}

var _ session.Sink = (*client)(nil)

// TestAcksLostWithNode: the acks of a subscriber wait for other commands, so they may be lost with
// its node. Then the next connection gets a message of QoS 1 again, as one that was sent before (DUP
// 1). Of a message of QoS 2 it gets at most PUBREL again. No later message has their identifiers.
func TestAcksLostWithNode(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.lead(1, "n3")
		got := make(chan session.Delivery, 8)
		open := func(node string) *client {
			return c.node(node).openWith(t, session.OpenRequest{Client: "sub", ExpirySeconds: 3600}, func(d session.Delivery) { got <- d })
		}
		sub, pub := open("n2"), c.node("n1").open(t, "pub", true, 0)
		sub.subscribe("t", 2)
		acked := map[uint16]session.Delivery{}
		for qos := range uint32(2) {
			pub.publish("t", qos+1, "first")
			d := wait(t, "a message", got)
			if d.QoS == 2 {
				released := make(chan error, 1)
				sub.link.Release(d.Seq, func(err error) { released <- err })
				if err := wait(t, "PUBREC", released); err != nil {
					t.Fatal(err)
				}
			}
			sub.link.Ack(d.Seq)
			acked[session.PacketID(d.Seq)] = d
		}
		c.kill("n2")

		sub = open("n1")
		pub.publish("t", 1, "second")
		for {
			d := wait(t, "the second message", got)
			before, again := acked[session.PacketID(d.Seq)]
			if string(d.Message.GetPayload()) == "second" {
				if again {
					t.Errorf("the second message has the identifier of entry %d", before.Seq)
				}
				return
			}
			t.Logf("entry %d comes again", d.Seq)
			if !again || d.Seq > sub.opened.SentHi || d.QoS == 2 && !d.Released {
				t.Errorf("got %+v again; the session says that entries up to %d were sent", d, sub.opened.SentHi)
			}
		}
	})
}
