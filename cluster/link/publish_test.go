package link

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestCloseFollowsPublishes: the shard learns that a connection has closed after everything that
// it has published. If a publish is not answered for long, the session counts as disconnected
// before, and the connection drains later.
func TestCloseFollowsPublishes(t *testing.T) {
	for _, late := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			c, l := x.connected("c")
			l.Publish(retained("t", "1"), func(err error) { c.note("published ", err) })
			x.expect("published", "retain t1")
			l.Close(session.CloseRequest{})
			x.expect("closed", "")
			want := "close 1 drained"
			if late {
				time.Sleep(settleTimeout)
				synctest.Wait()
				x.Source(l.shard()).Hurry() // the rig has one shard, which still owes the answer
				x.expect("no answer", "close 1")
				x.answer() // to the publish
				x.answer()
				want = "drained 1"
			} else {
				x.answer()
			}
			x.expect("answered", want)
			x.got(c, "nobody is told after Close", "")
			if !l.HasDrained() || x.Knows("c") {
				t.Error("the process still has the connection")
			}
			l.Publish(retained("t", "2"), func(err error) { c.note(errors.Is(err, session.ErrClosed)) })
			x.got(c, "published after Close", "true")
		})
	}
}

// TestPublishesWaitForLease: without a lease this node may not know of a new subscription.
func TestPublishesWaitForLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		c, l := x.connected("c")
		x.N.View.Lease.Begin(7) // ends the lease
		for _, payload := range []string{"1", "2", "3"} {
			l.Publish(retained("t", payload), func(err error) { c.note(payload, err) })
		}
		x.expect("no lease", "")
		x.N.View.Lease.Grant(7, task.BootTime()+time.Hour)
		synctest.Wait()
		x.expect("a new lease", "retain t1, retain t2, retain t3")
		x.answer(nil, &shoalpb.Answer{Code: shoalpb.Code_CODE_RETAIN_FULL})
		x.got(c, "answered", fmt.Sprint("1<nil>, 2", session.ErrRetainFull, ", 3<nil>"))
	})
}

// TestNoDiskSpaceAfterClose: a client does not hear that a message of its closed connection was refused, and repeats
// it. A later message that would be accepted must not get ahead of it.
func TestNoDiskSpaceAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		x.N.Config.Space.(*space).full = true
		_, l := x.connected("c")
		x.N.View.Lease.Begin(7) // ends the lease
		l.Publish(retained("t", "1"), func(error) {})
		l.Publish(retained("t", ""), func(error) {}) // needs no space
		l.Close(session.CloseRequest{})
		x.N.View.Lease.Grant(7, task.BootTime()+time.Hour)
		synctest.Wait()
		for _, c := range x.commands() {
			if c.Retain != nil {
				t.Errorf("the shard gets %v", c)
			}
		}
	})
}

// TestNoDiskSpace: MQTT 5 can tell the publisher. For other publishers the message waits, and a
// message that frees space does not.
func TestNoDiskSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		disk := x.N.Config.Space.(*space)
		disk.full = true
		c, l := x.connected("c")
		publish := func(payload string) { l.Publish(retained("t", payload), func(err error) { c.note(payload, err) }) }
		publish("1")
		x.got(c, "MQTT 5", "1"+session.ErrNoSpace.Error())
		publish("")
		x.expect("deletes a message", "retain t")
		x.answer()
		x.got(c, "deletes a message", "<nil>")

		l.holder = &holder{client: c}
		publish("2")
		publish("")
		synctest.Wait()
		x.got(c, "MQTT 3", "held true")
		x.SpaceChanged()
		synctest.Wait()
		x.expect("still full", "")
		disk.full = false
		x.SpaceChanged()
		synctest.Wait()
		x.expect("space again", "retain t2, retain t")
		x.answer()
		x.got(c, "space again", "held false, 2<nil>, <nil>")
	})
}

// TestLatestRetainedWins: of the QoS 0 messages that wait for a topic's register, only the last
// is sent. It never overtakes a message with an acknowledgement.
func TestLatestRetainedWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, l := x.connected("c")
		retain := func(topic, payload string) { l.Retain(retained(topic, payload), func() { c.note(topic, payload) }) }
		retain("a", "1")
		retain("b", "1")
		retain("a", "2")
		x.got(c, "replaced", "a2") // its command is that of a1
		x.expect("the shard takes them", "retain a2, retain b1")
		retain("a", "3")
		l.Publish(retained("a", "4"), func(error) { c.note("published") })
		retain("a", "5")
		x.expect("meanwhile", "retain a3, retain a4, retain a5")
		x.answer()
		x.answer()
		x.got(c, "answered", "a1, b1, a3, published, a5")
		if l.pub.registers.order.Len()+len(l.pub.registers.queued)+l.pub.registers.unanswered > 0 {
			t.Errorf("left behind: %+v", &l.pub.registers)
		}
	})
}

// TestReleased: PUBCOMP follows when all targets of a QoS 2 message have answered, of which the
// shard sends a notice. The notice may be faster than the answer, or get lost.
func TestReleased(t *testing.T) {
	pending := &shoalpb.Answer{Code: shoalpb.Code_CODE_PENDING}
	unknown := &shoalpb.Answer{Code: shoalpb.Code_CODE_UNKNOWN_ID}
	answer := func(a *shoalpb.Answer) func(*rig, *Link) { return func(x *rig, _ *Link) { x.answer(a) } }
	notice := func(_ *rig, l *Link) { l.Completed(5) }
	ask := func(x *rig, l *Link) {
		time.Sleep(time.Second)
		l.repeatReleased(time.Now())
		l.repeatReleased(time.Now()) // was just asked
		x.expect("asks again", "released 5")
	}
	for _, tc := range []struct {
		name  string
		steps []func(*rig, *Link)
		want  string
	}{
		{"complete at once", []func(*rig, *Link){answer(nil)}, "true <nil>"},
		{"not known", []func(*rig, *Link){answer(unknown)}, "false <nil>"},
		{"waits for its targets", []func(*rig, *Link){answer(pending)}, ""},
		{"the notice is later", []func(*rig, *Link){answer(pending), notice, notice}, "true <nil>"},
		{"the notice is faster", []func(*rig, *Link){notice, answer(pending)}, "true <nil>"},
		{"only the notice has come", []func(*rig, *Link){notice}, ""},
		{"the notice is lost", []func(*rig, *Link){answer(pending), ask, answer(unknown)}, "true <nil>"},
		{"it still waits", []func(*rig, *Link){answer(pending), ask, answer(pending)}, ""},
		{"the notice crosses the question", []func(*rig, *Link){answer(pending), ask, notice, answer(unknown)}, "true <nil>"},
		{"the connection has closed", []func(*rig, *Link){func(_ *rig, l *Link) { l.Close(session.CloseRequest{}) }, answer(nil), notice}, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newRig(t)
				c, l := x.connected("c")
				l.Released(5, func(known bool, err error) { c.note(known, " ", err) })
				x.expect("PUBREL", "released 5")
				for _, step := range tc.steps {
					step(x, l)
				}
				x.got(c, tc.name, tc.want)
			})
		})
	}
}

// TestReceivedRetained: PUBREC for a retained QoS 2 message follows when its register has
// answered, of which the shard sends a notice.
func TestReceivedRetained(t *testing.T) {
	pending := &shoalpb.Answer{Code: shoalpb.Code_CODE_PENDING}
	full, closed := session.ErrRetainFull.Error(), session.ErrClosed.Error()
	answer := func(a *shoalpb.Answer) func(*rig, *Link) { return func(x *rig, _ *Link) { x.answer(a) } }
	notice := func(refused bool) func(*rig, *Link) {
		return func(_ *rig, l *Link) { l.Recorded(5, refused) }
	}
	ask := func(x *rig, l *Link) {
		time.Sleep(time.Second)
		l.repeatReceived(time.Now())
		x.expect("asks again", "received 5 dup")
	}
	for _, tc := range []struct {
		name  string
		steps []func(*rig, *Link)
		want  string
	}{
		{"recorded at once", []func(*rig, *Link){answer(nil)}, "<nil>"},
		{"the identifier is in use", []func(*rig, *Link){answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_ID_IN_USE})}, session.ErrIDInUse.Error()},
		{"waits for the register", []func(*rig, *Link){answer(pending)}, ""},
		{"the notice is later", []func(*rig, *Link){answer(pending), notice(false), notice(true)}, "<nil>"},
		{"the notice is faster", []func(*rig, *Link){notice(false), answer(pending)}, "<nil>"},
		{"the register is full", []func(*rig, *Link){answer(pending), notice(true)}, full},
		{"the register is full, and the notice is faster", []func(*rig, *Link){notice(true), answer(pending)}, full},
		{"only the notice has come", []func(*rig, *Link){notice(false)}, ""},
		{"the notice is lost", []func(*rig, *Link){answer(pending), ask, answer(nil)}, "<nil>"},
		{"it still waits", []func(*rig, *Link){answer(pending), ask, answer(pending)}, ""},
		{"given up", []func(*rig, *Link){answer(pending), func(_ *rig, l *Link) { l.durable.receipts.close() }, notice(false)}, closed},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newRig(t)
				c, l := x.connected("c")
				m := retained("t", "1")
				m.Qos = 2
				l.Received(5, false, m, func(err error) { c.note(err) })
				x.expect("PUBLISH", "received 5")
				for _, step := range tc.steps {
					step(x, l)
				}
				x.got(c, tc.name, tc.want)
				if waits := l.durable.receipts.hasPending(); waits != (tc.want == "") {
					t.Errorf("waits for a notice: %v", waits)
				}
			})
		})
	}
}

// TestRetainedOfClosedPublisher: new subscriptions of all clients wait for retained messages that are on their way. A
// connection that has closed gets no notice when a QoS 2 one has arrived, so it asks soon.
func TestRetainedOfClosedPublisher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		_, l := x.connected("c")
		m := retained("t", "1")
		m.Qos = 2
		l.Received(5, false, m, func(error) {})
		x.expect("PUBLISH", "received 5")
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_PENDING})
		l.Close(session.CloseRequest{})
		time.Sleep(20 * time.Millisecond)
		x.expect("asks soon", "received 5 dup")
		x.answer(nil)
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := x.Underway.Wait(ctx, 0); err != nil {
			t.Error("new subscriptions still wait:", err)
		}
	})
}

// TestRetainedAfterClose: a message that had to wait for an earlier one is sent after its connection has closed, and
// is asked about soon, too.
func TestRetainedAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		_, l := x.connected("c")
		l.Retain(&shoalpb.Message{Topic: "t", Payload: []byte("1"), Retain: true}, func() {})
		x.expect("PUBLISH with QoS 0", "retain t1")
		m := retained("t", "2")
		m.Qos = 2
		l.Received(5, false, m, func(error) {})
		l.Close(session.CloseRequest{})
		x.answer()
		synctest.Wait()
		x.expect("PUBLISH with QoS 2", "received 5")
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_PENDING})
		time.Sleep(20 * time.Millisecond)
		x.expect("asks soon", "received 5 dup")
		x.answer(nil)
	})
}

// TestRetainedWithChangingQoS: retained messages of one topic with QoS 0 and 2 take different ways, and wait for each
// other. That must not take long.
func TestRetainedWithChangingQoS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		_, l := x.connected("c")
		const each = 50
		var over atomic.Int32
		for i := range uint16(each) {
			m := retained("t", fmt.Sprint(2*i))
			m.Qos = 2
			l.Received(i+1, false, m, func(error) { over.Add(1) })
			l.Retain(&shoalpb.Message{Topic: "t", Payload: fmt.Append(nil, 2*i+1), Retain: true}, func() { over.Add(1) })
		}
		synctest.Wait()
		began, last := time.Now(), ""
		for over.Load() < 2*each && time.Since(began) < time.Second {
			if list := x.commands(); len(list) > 0 {
				last = describe(list[len(list)-1])
				x.answer()
			}
			time.Sleep(time.Millisecond)
		}
		if took := time.Since(began); took > 50*time.Millisecond {
			t.Errorf("they take %v", took)
		}
		if want := fmt.Sprint("retain t", 2*each-1); last != want || over.Load() != 2*each {
			t.Errorf("the last command is %q, want %q; %d messages are over", last, want, over.Load())
		}
	})
}

// TestBacklogDelaysNoSubscription: new subscriptions wait for a retained message of QoS 0 only when it has left the line.
func TestBacklogDelaysNoSubscription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		_, l := x.connected("c")
		wait := func() chan error {
			over := make(chan error, 1)
			go func() { over <- x.Underway.Wait(t.Context(), 0) }()
			synctest.Wait()
			return over
		}
		l.Retain(&shoalpb.Message{Topic: "t", Payload: []byte("1"), Retain: true}, func() {})
		m := retained("t", "2")
		m.Qos = 2
		l.Received(5, false, m, func(error) {})
		l.Retain(&shoalpb.Message{Topic: "t", Payload: []byte("3"), Retain: true}, func() {})
		early := wait()
		x.expect("the others are in the line", "retain t1")
		x.answer()
		if synctest.Wait(); len(early) == 0 {
			t.Error("a subscription waits for what was in the line")
		}
		x.expect("the second", "received 5")
		x.answer()
		synctest.Wait()
		x.expect("the third", "retain t3")
		late := wait()
		if len(late) > 0 {
			t.Error("a subscription does not wait for what is under way")
		}
		x.answer()
		<-late
	})
}

// TestQoS0PassesWhatWaitsForSpace: the publishes of an MQTT 3 client may wait for disk space for
// hours. Retained messages with QoS 0 do not wait behind them, because new subscriptions wait for
// these, but one never overtakes an earlier message of its topic.
func TestQoS0PassesWhatWaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		disk := x.N.Config.Space.(*space)
		disk.full = true
		c, l := x.connected("c")
		l.holder = &holder{client: c}
		l.waitForOwners(false) // so that all of them wait
		l.Publish(retained("a", "1"), func(err error) { c.note("a1 ", err) })
		l.Retain(&shoalpb.Message{Topic: "a", Payload: []byte("2"), Retain: true}, func() { c.note("a2") })
		l.Retain(&shoalpb.Message{Topic: "b", Payload: []byte("3"), Retain: true}, func() { c.note("b3") })
		l.ownersDrained()
		synctest.Wait()
		x.got(c, "no space", "held true")
		x.expect("the retained message would be outdated", "retain b")
		if n := x.dropped("no_space"); n != 1 {
			t.Errorf("%d messages are counted as dropped", n)
		}
		x.answer()
		x.got(c, "deleted", "b3")
		if x.Underway.Wait(t.Context(), 0) != nil {
			t.Error("new subscriptions wait for what waits for space")
		}
		disk.full = false
		x.SpaceChanged()
		synctest.Wait()
		x.expect("space again", "retain a1, retain a2")
		x.answer()
		x.got(c, "space again", "held false, a1 <nil>, a2")
	})
}

// TestHeldQoS0PassesWhatWaitsForSpace: after a takeover, QoS 0 waits for the Will of the former connection, but
// not for disk space.
func TestHeldQoS0PassesWhatWaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		disk := x.N.Config.Space.(*space)
		disk.full = true
		c, l := x.connected("c")
		l.holder = &holder{client: c}
		l.waitForOwners(true)
		m := &shoalpb.Message{Topic: "a", Payload: []byte("online")}
		l.Publish(retained("a", "1"), func(err error) { c.note("a1 ", err) })
		if !l.Hold(m) {
			t.Error("the message does not wait for the Will")
		}
		l.ownersDrained()
		synctest.Wait()
		x.got(c, "no space", "held true")
		if l.Hold(m) || len(l.pub.waiting) != 1 {
			t.Errorf("%d messages wait for disk space", len(l.pub.waiting))
		}
		disk.full = false
		x.SpaceChanged()
		synctest.Wait()
		x.expect("space again", "retain a1")
		x.answer()
		x.got(c, "space again", "held false, a1 <nil>")
	})
}

// TestTooManyRetained: a connection cannot fill the memory with retained QoS 0 messages whose shard
// does not answer.
func TestTooManyRetained(t *testing.T) {
	for _, held := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			_, l := x.connected("c")
			if held {
				l.waitForOwners(false)
			}
			over := 0
			for i := range maxQueuedRetains + 3 {
				l.Retain(&shoalpb.Message{Topic: fmt.Sprint(i), Retain: true}, func() { over++ })
			}
			if n := x.dropped("retain_full"); n != 3 || over != 3 {
				t.Errorf("held %t: %d are counted as dropped, %d are over", held, n, over)
			}
		})
	}
}

// TestFullOutbox: a QoS 2 message waits while its shard's outbox has no room for one of its targets.
func TestFullOutbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		c, l := x.connected("c")
		received := func(id uint16) {
			m := retained("t", "1")
			m.Qos = 2
			l.Received(id, false, m, func(err error) { c.note(id, " ", err) })
		}
		received(1)
		x.expect("there is room", "received 1")
		full := &shoalpb.BatchAnswer{Full: []*shoalpb.Target{{}}} // group 0 has the register
		if err := x.Source(0).Take(&shoalpb.AppendReply{Answer: full}); err != nil {
			t.Fatal(err)
		}
		received(2)
		x.expect("full", "")
		time.Sleep(time.Second)
		synctest.Wait()
		x.expect("tried again after a while", "received 2")
		x.answer()
		x.got(c, "in the end", "1 <nil>, 2 <nil>")
	})
}

// TestPathsToARegister: QoS 2 messages of a durable session reach a register through an outbox,
// others directly. A message waits until those on the other path have arrived.
func TestPathsToARegister(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		c, l := x.connected("c")
		second := retained("t", "2")
		second.Qos = 2
		l.Publish(retained("t", "1"), func(err error) { c.note("1 ", err) })
		l.Received(5, false, second, func(err error) { c.note("2 ", err) })
		l.Publish(retained("t", "3"), func(err error) { c.note("3 ", err) })
		for _, step := range [][2]string{{"retain t1", "1 <nil>"}, {"received 5", "2 <nil>"}, {"released 5", ""}, {"retain t3", "3 <nil>"}} {
			x.expect("one after the other", step[0]) // the third asks whether the outbox is through
			time.Sleep(time.Second)
			synctest.Wait()
			x.expect("not answered", "")
			x.answer()
			x.got(c, "answered", step[1])
			time.Sleep(time.Second)
			synctest.Wait()
		}
	})
}

// TestWaitingCountsForExpiry: the Message Expiry Interval continues while a message waits here
// ([MQTT-3.3.2-6]).
func TestWaitingCountsForExpiry(t *testing.T) {
	for _, tc := range []struct {
		waits       time.Duration
		least, most uint64 // of a minute
	}{
		{time.Hour, 0, 0},
		{10 * time.Second, 0, 50_000},
	} {
		minute := uint64(60_000)
		p := &publish{m: &shoalpb.Message{ExpiryMs: &minute}, since: task.BootTime() - tc.waits}
		if deductWait(p.m, p.since); *p.m.ExpiryMs < tc.least || *p.m.ExpiryMs > tc.most || minute != 60_000 {
			t.Errorf("after %v, %d ms are left of a minute", tc.waits, *p.m.ExpiryMs)
		}
	}
	p := &publish{m: &shoalpb.Message{}}
	if deductWait(p.m, p.since); p.m.ExpiryMs != nil {
		t.Error("a message that does not expire does so now")
	}
}

// TestExpiryOfReplacedRetain: while a shard has no leader, the latest retained message of a topic with QoS 0 takes the place
// of one that waits. Its Message Expiry Interval is its own.
func TestExpiryOfReplacedRetain(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		_, l := x.linked("c")
		topic := "t"
		for i := 0; x.N.View.RegisterOf(topic) != x.group; i++ {
			topic = fmt.Sprint("t", i)
		}
		const most = 600_000
		retain := func() {
			l.Retain(&shoalpb.Message{Topic: topic, Payload: []byte("x"), Retain: true, ExpiryMs: new(uint64(most))}, func() {})
		}
		retain()
		time.Sleep(1500 * time.Millisecond)
		since := time.Now()
		retain()
		list := x.commands()
		if len(list) != 1 || list[0].Retain == nil {
			t.Fatalf("the shard gets %v", list)
		}
		if left := *list[0].Retain.Message.ExpiryMs; left < most-1000-uint64(time.Since(since).Milliseconds()) {
			t.Errorf("%d ms of %d are left of a new message", left, most)
		}
	})
}

// TestRetainedBeforeRefused: a retained QoS 0 message is kept although a later one of its topic waits behind it, because
// that may be refused, or be a repeat that the shard has had before.
func TestRetainedBeforeRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		disk := x.N.Config.Space.(*space)
		c, l := x.connected("c")
		first := retained("t", "1")
		first.Qos = 2
		l.Received(5, false, first, func(err error) { c.note("1 ", err) })
		x.expect("the first", "received 5")
		l.Retain(&shoalpb.Message{Topic: "t", Payload: []byte("2"), Retain: true}, func() { c.note("2") })
		l.Publish(retained("t", "3"), func(err error) { c.note("3 ", err) })
		time.Sleep(time.Second) // they are tried again
		synctest.Wait()
		disk.full = true
		x.answer()
		synctest.Wait()
		x.expect("the first has arrived, then the disk is full", "retain t") // deletes what is outdated
		x.answer()
		x.got(c, "in the end", "1 <nil>, 3 "+session.ErrNoSpace.Error()+", 2")
	})
}

// TestRetainedBeforeRepeat: the client publishes with QoS 0 on its new connection before it repeats an earlier QoS 2
// message, which the shard has had. The QoS 0 message is not dropped in favour of the repeat.
func TestRetainedBeforeRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		_, l := x.connected("c")
		l.waitForOwners(false)
		other, old := retained("t", "0"), retained("t", "1")
		other.Qos, old.Qos = 2, 2
		l.Received(4, true, other, func(error) {})
		l.Retain(&shoalpb.Message{Topic: "t", Payload: []byte("2"), Retain: true}, func() {})
		l.Received(5, true, old, func(error) {})
		l.ownersDrained()
		for _, want := range []string{"received 4 dup", "retain t2", "received 5 dup"} {
			synctest.Wait()
			x.expect("in order", want)
			x.answer()
		}
	})
}

// TestRetriesDoNotAddUp: while a message waits because its topic's shard does not answer, it is tried at a steady pace,
// however often others have woken the resumer.
func TestRetriesDoNotAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		_, l := x.connected("c")
		l.Publish(retained("t", "1"), func(error) {})
		m := retained("t", "2")
		m.Qos = 2
		l.Received(2, false, m, func(error) {})
		tries, last := 0, time.Duration(0)
		for i := range 400 {
			if i < 100 {
				x.resumer.wake.Set() // a stream has confirmed a position for another connection
			}
			time.Sleep(time.Millisecond)
			synctest.Wait()
			l.mu.Lock()
			if len(l.pub.waiting) != 1 {
				t.Fatalf("after %d ms, %d messages wait", i, len(l.pub.waiting))
			}
			if since := l.pub.waiting[0].since; i >= 200 && since != last {
				tries, last = tries+1, since
			}
			l.mu.Unlock()
		}
		if tries > 20 {
			t.Errorf("it was tried %d times in 200 ms", tries)
		}
	})
}
