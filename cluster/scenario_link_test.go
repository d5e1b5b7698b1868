package cluster

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestScenarioOneLink cuts the link between two nodes for long. Both reach the third one, which leads everything, so
// nobody is declared dead. A message from one of them to a subscriber at the other one must still arrive. Otherwise its
// publisher can publish nothing any more, on whichever node, and no new subscription gets retained messages.
func TestScenarioOneLink(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newScenario(t, 3, 3)
	for group := range uint32(4) {
		c.lead(group, "n2")
	}
	s := c.node("n3").open(t, "subscriber", true, 0)
	s.subscribe("t", 1)
	p := c.node("n1").open(t, "publisher", true, 100)
	p.publish("t", 1, "1")
	s.expect("1")
	c.net.cut("n1", "n3")

	const long = time.Minute // longer than any other time-out
	expect := func(what string, done <-chan error) {
		t.Helper()
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("%s: %v", what, err)
			}
		case <-time.After(long):
			t.Errorf("%s: no answer", what)
		}
	}
	published, read := make(chan error, 1), make(chan error, 1)
	p.link.Publish(&shoalpb.Message{Topic: "t", Qos: 1, Retain: true, Payload: []byte("2")}, func(err error) { published <- err })
	c.node("n2").Retained("others/#", session.RetainedCursor{}, func(_ []*shoalpb.Message, _ session.RetainedCursor, err error) { read <- err })
	expect("a message across the link", published)
	expect("a new subscription on the third node, to other topics", read)
	p.link.Close(session.CloseRequest{})
	p = c.node("n2").open(t, "publisher", false, 100)
	expect("the same publisher on the third node, to a topic without subscribers", p.publishing("nobody", 1, "3"))
	c.net.heal()
	s.expect("1", "2")
	c.ready()
}
