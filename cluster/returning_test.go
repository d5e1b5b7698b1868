package cluster

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// joinAsDevice does what firmware does after each connect.
func joinAsDevice(t *testing.T, n *testNode, id string) *client {
	x := n.openWith(t, session.OpenRequest{Client: id, ExpirySeconds: 3600, Will: &shoalpb.Will{Message: retainedMessage("status/"+id, 1, "offline")}}, nil)
	x.subscribe("cmd/"+id+"/#", 1)
	publishRetained(t, x, "status/"+id, "online")
	return x
}

func publishRetained(t *testing.T, x *client, name, payload string) {
	done := make(chan error, 1)
	x.link.Publish(retainedMessage(name, 1, payload), func(err error) { done <- err })
	if err := wait(t, "PUBACK", done); err != nil {
		t.Fatal(err)
	}
}

func slowDisks(c *testCluster, by time.Duration) (mend func()) {
	mends := []func(){c.disk("n1").Slow(by), c.disk("n2").Slow(by), c.disk("n3").Slow(by)}
	return func() {
		for _, mend := range mends {
			mend()
		}
	}
}

func writeCheckpoints(t *testing.T, c *testCluster) {
	var writes sync.WaitGroup
	for _, n := range c.up() {
		for _, g := range n.replicas.All() {
			writes.Go(func() {
				if err := g.Checkpoints.Write(); err != nil {
					t.Error(err)
				}
			})
		}
	}
	writes.Wait()
}

// TestCommitsOfAReturningDevice counts the flushes in a row by virtual time, with disks that are slower than all else.
//
//test:race
func TestCommitsOfAReturningDevice(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const flush = 60 * time.Millisecond
		c := newCluster(t, 3, 6)
		defer slowDisks(c, flush)()
		// Leaderships move for half a minute, until all disks are known to be alike. Each leader then commits the time
		// once a minute, so only the second half of a minute has no other entries.
		time.Sleep(90 * time.Second)
		for i := range 4 { // the session and its status are in one shard or in two
			id := fmt.Sprint("device", i)
			commits := func(node string) (*client, int) {
				time.Sleep(1500 * time.Millisecond)
				writeCheckpoints(t, c) // a checkpoint meanwhile would truncate the log, which takes a flush
				began := time.Now()
				x := joinAsDevice(t, c.at(node), id)
				return x, int(time.Since(began) / flush)
			}
			x, _ := commits("n1")
			c.hangUp(x)
			_, returned := commits("n2")
			_, tookOver := commits("n3")
			// Six commits wait for each other in a takeover. The second Open does not, but takes its turn on the disk.
			if returned > 2 || tookOver > 7 {
				t.Errorf("%s: %d flushes to return, and %d while its old connection is open; want 2 and 7", id, returned, tookOver)
			}
		}
	})
}

// TestRepeatedSubscription: a SUBSCRIBE that needs no log entry still brings retained messages, and never undoes a later one.
//
//test:race
func TestRepeatedSubscription(t *testing.T) {
	skipIfShort(t)
	subscribing := func(x *client, s *shoalpb.Subscription) <-chan string {
		done := make(chan string, 1)
		x.link.Subscribe([]*shoalpb.Subscription{s}, func(existed []bool, err error) { done <- fmt.Sprint(existed, err) })
		return done
	}
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		pub := c.at("n1").open(t, "pub", true, 0)
		publishRetained(t, pub, "config", "kept")
		x := c.at("n1").open(t, "device", false, 3600)
		x.subscribe("cmd", 1)
		x.subscribe("config", 1)
		x.expect("kept")
		again := func() <-chan session.Delivery {
			time.Sleep(time.Second)
			c.hangUp(x)
			got := make(chan session.Delivery, 16)
			x = c.at("n2").openWith(t, session.OpenRequest{Client: "device", ExpirySeconds: 3600}, func(d session.Delivery) {
				got <- d
				x.link.Ack(d.Seq)
			})
			return got
		}
		expect := func(suback <-chan string, want string) {
			t.Helper()
			if got := wait(t, "SUBACK", suback); got != want {
				t.Fatalf("SUBACK: %s, want %s", got, want)
			}
		}

		got, acks := again(), make(chan uint64, 16)
		expect(subscribing(x, &shoalpb.Subscription{Filter: "cmd", Qos: 1}), "[true] <nil>")
		expect(subscribing(x, &shoalpb.Subscription{Filter: "config", Qos: 1}), "[true] <nil>")
		if d := wait(t, "the retained message", got); string(d.Message.Payload) != "kept" || !d.Retain {
			t.Fatalf("got %+v", d)
		}

		got = again()
		done := make(chan error, 1)
		x.link.Unsubscribe([]string{"cmd"}, func(_ []bool, err error) { done <- err })
		wait(t, "UNSUBACK", done)
		expect(subscribing(x, &shoalpb.Subscription{Filter: "cmd", Qos: 1}), "[false] <nil>")
		pub.publish("cmd", 1, "go")
		wait(t, "the command", got)

		// SUBACK shows that earlier acknowledgements are stored.
		c.hangUp(x)
		pub.publish("cmd", 1, "queued")
		x = c.at("n2").openWith(t, session.OpenRequest{Client: "device", ExpirySeconds: 3600}, func(d session.Delivery) { acks <- d.Seq })
		x.link.Ack(wait(t, "the queued command", acks))
		expect(subscribing(x, &shoalpb.Subscription{Filter: "cmd", Qos: 1}), "[true] <nil>")
		c.shard(c.up()[0].view.ShardOf("device"), func(m *shard.Machine) {
			if queued := m.Stats().Queued; queued > 0 {
				t.Errorf("%d messages are queued after SUBACK", queued)
			}
		})

		got = again()
		first := subscribing(x, &shoalpb.Subscription{Filter: "config", Qos: 1})
		second := subscribing(x, &shoalpb.Subscription{Filter: "config", Qos: 1, Identifier: 7})
		expect(first, "[true] <nil>")
		expect(second, "[true] <nil>")
		pub.publish("config", 1, "live")
		d := wait(t, "a message", got)
		for string(d.Message.Payload) != "live" {
			d = wait(t, "the live message", got)
		}
		if fmt.Sprint(d.Identifiers) != "[7]" {
			t.Errorf("the first SUBSCRIBE has overtaken the second: %+v", d)
		}
	})
}
