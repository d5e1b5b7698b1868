package cluster

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestScenarioRetainedSendComesBack: a page of retained messages has been read, and then the session's queue is full, so it
// loses the messages of a topic in the page and of a new one. It gets the last value of both, once.
func TestScenarioRetainedSendComesBack(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		pub := c.node("n1").open(t, "w", true, 0)
		pub.retain(map[string]string{"t/a": "a1", "t/c": "c1"})
		gate, in := c.gateAt(1), newInbox()
		var sub *client
		var reads atomic.Bool
		limits := &shoalpb.QueueLimits{Messages: 4, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW}
		sub = c.node("n2").openWith(t, session.OpenRequest{Client: c.clientIn(1, "s"), ExpirySeconds: 3600, Queue: limits}, func(d session.Delivery) {
			if in.add(d.Message); reads.Load() {
				sub.link.Ack(d.Seq)
			}
		})
		sub.subscribe("t/#", 1)
		wait(t, "the page is read", gate.at)
		for range limits.Messages {
			pub.publish("t/filler", 1, "x")
		}
		pub.retain(map[string]string{"t/a": "a2", "t/b": "b1"})
		eventually(t, "the client has got the others", func() error {
			if len(in.payloads()) < int(limits.Messages) {
				return errors.New("not yet")
			}
			return nil
		})
		reads.Store(true)
		for seq := range limits.Messages {
			sub.link.Ack(seq + 1)
		}
		waitFor := func(what string, done func(shard.Stats) bool) {
			eventually(t, what, func() error {
				if !done(c.stats(1)) {
					return errors.New("not yet")
				}
				return nil
			})
		}
		waitFor("the queue is empty", func(s shard.Stats) bool { return s.Queued == 0 })
		close(gate.open)
		waitFor("the retained send is over", func(s shard.Stats) bool { return s.Queued == 0 && s.RetainedSends == 0 })
		for topic, want := range map[string]string{"t/a": "a2", "t/b": "b1", "t/c": "c1"} {
			if got := in.payloadsOf(topic); len(got) != 1 || got[0] != want {
				t.Errorf("of %s the client gets %v, want %s", topic, got, want)
			}
		}
	})
}
