package link

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/state/order"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRepeatWithoutDiskSpace: an MQTT 3 client that connects again, because its QoS 2 messages wait for
// disk space, repeats them with DUP 1. They wait again.
func TestRepeatWithoutDiskSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		disk := x.N.Config.Space.(*space)
		disk.full = true
		c, l := x.connected("c")
		l.holder = &holder{client: c}
		l.Received(1, false, retained("t", "first"), func(err error) { c.note(err) })
		synctest.Wait()
		x.expect("no space", "")
		x.got(c, "no space", "held true")
		l.Close(session.CloseRequest{})
		synctest.Wait()
		x.expect("closed", "close 1 drained")
		x.answer()

		c, l = x.connected("c")
		l.holder = &holder{client: c}
		l.Received(1, true, retained("t", "first"), func(err error) { c.note(err) })
		synctest.Wait()
		x.expect("repeated without space", "")
		x.got(c, "no space", "held true")
		disk.full = false
		x.SpaceChanged()
		synctest.Wait()
		x.expect("space again", "received 1 dup")
	})
}

// TestFalseRepeatWithoutDiskSpace: whoever sends DUP 1 does not get around the limit. The shard knows whether
// it has the message, and an MQTT 5 client can be told that it does not.
func TestFalseRepeatWithoutDiskSpace(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		x.N.Config.Space.(*space).full = true
		for _, retain := range []bool{false, true} {
			x.route(&shoalpb.Target{Group: 1}, "t", 2)
			c, l := x.linked("c")
			m := retained("t", "x")
			m.Retain = retain
			l.Received(1, true, m, func(err error) { c.note(err) })
			list := x.commands()
			if len(list) != 1 || !list[0].Received.GetNoSpace() {
				t.Fatalf("the shard gets %v", list)
			}
			x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_QUOTA})
			if got := c.take(); got != session.ErrNoSpace.Error() {
				t.Errorf("retained %t: the client gets %q", retain, got)
			}
			x.clients.remove(l)
		}
	})
}

// TestHeldPublishesOfClosed: what a closed connection has published waits for former owners, but not for
// ever. Otherwise each connection of a client leaves its messages here, while a shard that owes an answer
// to the first one has no quorum.
func TestHeldPublishesOfClosed(t *testing.T) {
	for _, late := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			x.Tasks.Run(x.resumer.run)
			c, l := x.connected("c")
			l.waitForOwners(false)
			l.Publish(retained("t", "1"), func(err error) { c.note(err) })
			l.Retain(retained("t", "2"), func() { c.note("retained") })
			l.Close(session.CloseRequest{})
			if !late {
				time.Sleep(settleTimeout / 2)
				l.ownersDrained()
				synctest.Wait()
				x.expect("the former owner has drained", "retain t1, retain t2")
				x.answer()
				x.expect("answered", "close 1 drained")
				return
			}
			time.Sleep(settleTimeout)
			synctest.Wait()
			x.expect("the former owner does not drain", "close 1 drained")
			if x.Knows("c") || !l.HasDrained() {
				t.Error("the process still has the connection and its messages")
			}
			if err := x.Underway.Wait(t.Context(), 0); err != nil {
				t.Error(err)
			}
			if n := x.dropped("retain_lost"); n != 1 {
				t.Errorf("%d messages are counted as lost", n)
			}
		})
	}
}

// slowClient takes a moment to end.
type slowClient struct{ *client }

func (c slowClient) Lost(err error) {
	c.client.Lost(err)
	time.Sleep(time.Millisecond)
}

// TestFencedClientsAreTold: when a process is fenced, its clients hear that it is, and not that another
// connection has their sessions (0x8E), after which some clients do not connect again. That would be the
// answer to their messages.
func TestFencedClientsAreTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		var all []*client
		var links []*Link
		for _, name := range []string{"a", "b", "c"} {
			c, l := x.connected(name)
			l.sink = slowClient{c}
			all, links = append(all, c), append(links, l)
		}
		for i, l := range links {
			l.Publish(retained("t", "1"), func(err error) { all[i].note("published: ", err) })
		}
		x.Streams.Start()
		synctest.Wait()
		go x.Stop(session.ErrUnavailable)
		time.Sleep(time.Second)
		synctest.Wait()
		for _, c := range all {
			if got := c.take(); !strings.HasPrefix(got, "lost: ") {
				t.Errorf("a client hears %q", got)
			}
		}
		time.Sleep(closeTimeout)
	})
}

// TestNothingOvertakesTheLog: the last subscriber with QoS 1 leaves a shard while a message is on its way through
// the log. The next one of the topic, now for QoS 0 subscriptions only, does not overtake it.
func TestNothingOvertakesTheLog(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		x.route(&shoalpb.Target{Group: 1}, "t", 1)
		c, l := x.linked("c")
		send := func(payload string) {
			l.Publish(&shoalpb.Message{Topic: "t", Payload: []byte(payload), Qos: 1}, func(err error) { c.note(payload, err) })
		}
		send("1")
		x.expect("QoS 1", "append t1")
		x.node.Commit(&shoalpb.Proposal{Batch: &shoalpb.Batch{
			Group: 1, SourceLife: 1, TargetLife: 1, First: 2,
			Commands: []*shoalpb.Command{{Route: &shoalpb.RouteChange{Filter: "t", Present: true}}},
		}})
		send("2")
		x.got(c, "the first is not answered", "")
		x.answer()
		x.expect("QoS 0, behind it", "append t2")
		x.answer()
		x.got(c, "both are answered", "1<nil>, 2<nil>")
		send("3")
		x.expect("nothing is on its way", "")
		x.got(c, "QoS 0", "3<nil>")
	})
}

// TestNothingOvertakesAnOutbox is TestNothingOvertakesTheLog for QoS 2: the first message reaches the subscribers
// by the outbox of its publisher's shard, and has reached them when its exchange is over.
func TestNothingOvertakesAnOutbox(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		x.route(&shoalpb.Target{Group: 2}, "t", 2)
		_, l := x.linked("c")
		send := func(id uint16) (targets int) {
			t.Helper()
			l.Received(id, false, &shoalpb.Message{Topic: "t", Qos: 2}, func(error) {})
			list := x.commands()
			if len(list) != 1 || list[0].Received == nil {
				t.Fatalf("the shard gets %v", list)
			}
			x.answer()
			return len(list[0].Received.Targets)
		}
		first := send(1)
		x.node.Commit(&shoalpb.Proposal{Batch: &shoalpb.Batch{
			Group: 2, SourceLife: 1, TargetLife: 1, First: 2,
			Commands: []*shoalpb.Command{{Route: &shoalpb.RouteChange{Filter: "t", Present: true}}},
		}})
		second := send(2)
		for id := range uint16(2) {
			l.Released(id+1, func(bool, error) {})
			x.expect("PUBREL", fmt.Sprint("released ", id+1))
			x.answer()
		}
		if third := send(3); first != 1 || second != 1 || third != 0 {
			t.Errorf("the outbox has %d, %d and %d targets", first, second, third)
		}
	})
}

// TestRefusedIsNotOnItsWay: a QoS 2 message that its publisher's shard refuses reaches nobody, so nothing has to wait for
// it, or to remember it.
func TestRefusedIsNotOnItsWay(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		x.route(&shoalpb.Target{Group: 2}, "t", 2)
		_, l := x.linked("c")
		for id := range uint16(3) {
			l.Received(id+1, false, &shoalpb.Message{Topic: "t", Qos: 2}, func(error) {})
			x.commands()
			x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_QUOTA})
		}
		onlyQoS0 := &directory.Targets{Shards: []directory.ShardTarget{{Group: 2}}}
		plan, _, _ := l.plan(&publish{m: &shoalpb.Message{Topic: "t", Qos: 1}}, onlyQoS0, new(order.Buffer))
		if n := l.pub.tracker.exchanges(); n != 0 || plan.Shards[0] != order.Feed {
			t.Errorf("%d refused messages count as on their way", n)
		}
	})
}

// TestOtherTopicsStayBesideTheLog: a gateway publishes many topics. That messages of some are on their way through a shard's
// log is no reason to write those of others there, too, which have only QoS 0 subscriptions.
func TestOtherTopicsStayBesideTheLog(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		x.route(&shoalpb.Target{Group: 1}, "stored/#", 1)
		x.node.Commit(&shoalpb.Proposal{Batch: &shoalpb.Batch{
			Group: 1, SourceLife: 1, TargetLife: 1, First: 2,
			Commands: []*shoalpb.Command{{Route: &shoalpb.RouteChange{Filter: "seen/#", Present: true}}},
		}})
		_, l := x.linked("c")
		const topics = 100
		for i := range topics {
			l.Publish(&shoalpb.Message{Topic: fmt.Sprint("stored/", i), Qos: 1}, func(error) {})
		}
		for i := range topics {
			l.Publish(&shoalpb.Message{Topic: fmt.Sprint("seen/", i), Qos: 1}, func(error) {})
		}
		if n := x.waiting(); n != topics {
			t.Errorf("%d messages go through the log, want %d", n, topics)
		}
	})
}
