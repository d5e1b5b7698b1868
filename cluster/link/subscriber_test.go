package link

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestAcksShareACommand: acks that no batch has taken yet go into one command, whatever kind they
// are.
func TestAcksShareACommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, l := x.connected("c")
		l.Ack(1)
		l.Expired(2)
		l.Ack(3)
		x.expect("three", "ack [1 3] [2] []")
		l.Ack(4)
		x.expect("another batch", "ack [4] [] []")
		x.answer()
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_NOT_OWNER})
		x.got(c, "another connection has the session", "superseded")
	})
}

// TestAcksWait: acks wait for other commands while the shard may still send half of what it may
// send ahead. Nothing that somebody waits for is delayed.
func TestAcksWait(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		deliver := func(l *Link, from, to uint64) {
			var list []session.Delivery
			for seq := from; seq <= to; seq++ {
				list = append(list, session.Delivery{Seq: seq})
			}
			l.Deliver(append(list, session.Delivery{})) // the last one has QoS 0
		}
		for _, tc := range []struct {
			name string
			do   func(*Link)
			sent string
		}{
			{"few messages", func(l *Link) { l.Ack(1); l.Expired(2) }, ""},
			{"a command that leaves at once", func(l *Link) { l.Ack(1); l.Release(2, nil) }, "ack [1] [] [], release 2"},
			{"another member waits", func(l *Link) { l.Ack(1); l.PassOn(&session.Delivery{Seq: 2}, nil) }, "ack [1] [] [2]"},
			{"half of what may be sent", func(l *Link) { l.Ack(1); deliver(l, 3, 33); l.Ack(2) }, "ack [1 2] [] []"},
			{"less than half", func(l *Link) { l.Ack(1); deliver(l, 3, 32); l.Ack(2) }, ""},
			{"a share window goes with the acks", func(l *Link) { l.Ack(1); l.SetShareWindow(4); deliver(l, 3, 9); l.Ack(2) }, ""},
			{"a larger one without acks", func(l *Link) { l.SetShareWindow(41) }, "ack [] [] []"},
			{"a member's larger one too", func(l *Link) { l.Deliver([]session.Delivery{{Seq: 2, Share: "s"}}); l.Ack(1); l.SetShareWindow(41) }, ""},
			{"half of the share window that the shard knows", func(l *Link) {
				l.durable.subscriber.toldShareWindow = 20
				l.Ack(1)
				l.SetShareWindow(200)
				l.Deliver([]session.Delivery{{Seq: 11, Share: "s"}})
				l.Ack(2)
			}, "ack [1 2] [] []"},
			{"the connection closes", func(l *Link) { l.Ack(1); l.Close(session.CloseRequest{}) }, "ack [1] [] [], close 1 drained"},
		} {
			x := newWired(t)
			_, l := x.linked("c")
			l.ackWindow = lazyAckWindow(&session.OpenRequest{Window: 10})
			deliver(l, 1, 2)
			tc.do(l)
			x.expect(tc.name, tc.sent)
		}
	})
}

// TestLazyAckWindow: acks do not wait if the queue of a session is so small that they would take the room
// of messages. They never take more than half of what a connected client always gets.
func TestLazyAckWindow(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		window uint16
		queue  *shoalpb.QueueLimits
		want   uint16
	}{
		{1, nil, 64},
		{1000, &shoalpb.QueueLimits{}, 64},
		{32, &shoalpb.QueueLimits{Messages: 100_000, Bytes: 256 << 20}, 64},
		{32, &shoalpb.QueueLimits{Messages: 100}, 0},
		{32, &shoalpb.QueueLimits{Messages: 100_000, Bytes: 1 << 20}, 0},
	} {
		if got := lazyAckWindow(&session.OpenRequest{Window: tc.window, Queue: tc.queue}); got != tc.want {
			t.Errorf("window %d, queue %v: %d, want %d", tc.window, tc.queue, got, tc.want)
		}
	}
}

// TestSubackWaitsForRetainedSend: a short retained send comes before SUBACK. A long one
// does not delay it for ever.
func TestSubackWaitsForRetainedSend(t *testing.T) {
	subscribed := &shoalpb.Answer{Subscribe: &shoalpb.SubscribeAnswer{Existed: []bool{true}}}
	for _, tc := range []struct {
		name   string
		replay bool // one is running
		answer *shoalpb.Answer
		then   func(*Link)
		want   string
		after  time.Duration
	}{
		{"no replay", false, subscribed, nil, "[true] <nil>", 0},
		{"refused", true, &shoalpb.Answer{Code: shoalpb.Code_CODE_QUOTA}, nil, "[] " + session.ErrQuota.Error(), 0},
		{"an answer of another kind", true, nil, nil, "[] " + session.ErrUnavailable.Error(), 0},
		{"the replay ends", true, subscribed, func(l *Link) {
			time.Sleep(time.Second)
			l.RetainedSent()
			l.RetainedSent() // the notice may come again
		}, "[true] <nil>", time.Second},
		{"the replay is long", true, subscribed, func(*Link) { time.Sleep(outbound.RetainedPatience) }, "[true] <nil>", outbound.RetainedPatience},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newRig(t)
				c, l := x.connected("c")
				if tc.replay {
					l.durable.subscriber.retained = &sendWait{}
				}
				begun, took := time.Now(), time.Duration(0)
				l.Subscribe([]*shoalpb.Subscription{{Filter: "f", RetainHandling: 2}}, func(existed []bool, err error) {
					took = time.Since(begun)
					c.note(existed, " ", err)
				})
				if len(x.commands()) != 1 {
					t.Fatal("the shard has got no subscription")
				}
				x.answer(tc.answer)
				if tc.then != nil {
					x.got(c, "during the replay", "")
					tc.then(l)
				}
				synctest.Wait()
				x.got(c, tc.name, tc.want)
				if took != tc.after {
					t.Errorf("answered after %v, want %v", took, tc.after)
				}
			})
		})
	}
}

// TestSubscriberCommands: what the shard gets for the packets of a subscriber, and what the
// connection learns of the answer.
func TestSubscriberCommands(t *testing.T) {
	unsubscribe := func(c *client, l *Link) {
		l.Unsubscribe([]string{"f", "g"}, func(existed []bool, err error) { c.note(existed, " ", err) })
	}
	release := func(c *client, l *Link) { l.Release(9, func(err error) { c.note("released ", err) }) }
	existed := &shoalpb.Answer{Unsubscribe: &shoalpb.UnsubscribeAnswer{Existed: []bool{true, false}}}
	notOwner := &shoalpb.Answer{Code: shoalpb.Code_CODE_NOT_OWNER}
	for _, tc := range []struct {
		name   string
		send   func(*client, *Link)
		sent   string
		closes bool
		answer *shoalpb.Answer
		want   string
	}{
		{"UNSUBSCRIBE", unsubscribe, "unsubscribe [f g]", false, existed, "[true false] <nil>"},
		{"UNSUBSCRIBE of a former owner", unsubscribe, "unsubscribe [f g]", false, notOwner, "[] " + session.ErrNotOwner.Error()},
		{"PUBREC", release, "release 9", false, nil, "released <nil>"},
		{"PUBREC of a former owner", release, "release 9", false, notOwner, "released " + session.ErrNotOwner.Error()},
		{"PUBREC, then the connection closes", release, "release 9", true, nil, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			x := newRig(t)
			c, l := x.linked("c")
			tc.send(c, l)
			x.expect(tc.name, tc.sent)
			if tc.closes {
				l.Close(session.CloseRequest{})
			}
			x.answer(tc.answer)
			x.got(c, tc.name, tc.want)
		})
	}
}

// TestPassOn: a message that this client may not receive goes to another member of its Shared
// Subscription. The shard finds one for an entry of its queue, this node for a QoS 0 message.
func TestPassOn(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		for _, tc := range []struct {
			name    string
			x       *rig
			seq     uint64
			sent    string
			passed  string
			dropped int
		}{
			{"an entry", newWired(t), 4, "ack [] [] [4]", "", 0},
			{"QoS 0", newRig(t), 0, "", "$share/g/t [c]", 0},
		} {
			_, l := tc.x.linked("c")
			passed := ""
			tc.x.N.ToMember = func(p *shoalpb.Pick, _ *shoalpb.Message) { passed += fmt.Sprint(p.Share, " ", p.Passed) }
			l.PassOn(&session.Delivery{Seq: tc.seq, Share: "$share/g/t", Message: &shoalpb.Message{Topic: "t"}}, nil)
			tc.x.expect(tc.name, tc.sent)
			if n := tc.x.dropped("no_member"); passed != tc.passed || n != tc.dropped {
				t.Errorf("%s: passed on is %q, want %q; %d are dropped, want %d", tc.name, passed, tc.passed, n, tc.dropped)
			}
		}
	})
}

// TestSubscribeWithoutSpace: a client learns whether a subscription was refused because there is
// no disk space or memory, or because it has too many.
func TestSubscribeWithoutSpace(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		c, l := x.linked("c")
		disk := x.N.Config.Space.(*space)
		for _, tc := range []struct {
			name         string
			full, scarce bool
			want         error
		}{
			{"too many", false, false, session.ErrQuota},
			{"no disk space", true, false, session.ErrNoSpace},
			{"no memory", false, true, session.ErrNoSpace},
		} {
			disk.full = tc.full
			x.links.Scarce(tc.scarce)
			l.Subscribe([]*shoalpb.Subscription{{Filter: "f", RetainHandling: 2}}, func(_ []bool, err error) { c.note(err) })
			if list := x.commands(); len(list) != 1 || list[0].Subscribe.NoSpace != (tc.full || tc.scarce) {
				t.Errorf("%s: the shard gets %v", tc.name, list)
			}
			x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_QUOTA})
			x.got(c, tc.name, tc.want.Error())
		}
	})
}

// TestNoticeBeforeAnswer: a notice that no retained send is under way may be older than the subscription. SUBACK then waits for
// the next one.
func TestNoticeBeforeAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, l := x.connected("c")
		l.Subscribe([]*shoalpb.Subscription{{Filter: "f/#"}}, func(existed []bool, err error) { c.note(existed, " ", err) })
		if len(x.commands()) != 1 {
			t.Fatal("the shard has got no subscription")
		}
		l.RetainedSent()
		x.answer(&shoalpb.Answer{Subscribe: &shoalpb.SubscribeAnswer{Existed: []bool{false}}})
		if list := x.commands(); len(list) != 1 || !list[0].Subscribe.GetActivate() {
			t.Fatalf("the shard gets %v, want the activation", list)
		}
		x.answer()
		x.got(c, "after an early notice", "")
		l.RetainedSent()
		x.got(c, "after the replay", "[false] <nil>")
	})
}
