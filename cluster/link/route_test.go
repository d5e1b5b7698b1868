package link

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestWorstAnswerCounts: a message is only partly refused if everybody has answered
// for it. A subscriber's full queue, of which an MQTT 3 publisher is not told, must not
// hide a shard that has not committed it ([MQTT-4.3.2-4]).
func TestWorstAnswerCounts(t *testing.T) {
	full := &shoalpb.Answer{Code: shoalpb.Code_CODE_QUEUE_FULL}
	retain := &shoalpb.Answer{Code: shoalpb.Code_CODE_RETAIN_FULL}
	for _, test := range []struct {
		answers []*shoalpb.Answer
		lost    int // the place of a part without an answer, from 1
		want    error
	}{
		{[]*shoalpb.Answer{nil, full}, 0, session.ErrQueueFull},
		{[]*shoalpb.Answer{retain, nil}, 0, session.ErrRetainFull},
		{[]*shoalpb.Answer{nil, full, retain}, 1, session.ErrUnavailable},
		{[]*shoalpb.Answer{full, nil, retain}, 2, session.ErrUnavailable},
		{[]*shoalpb.Answer{full, retain, nil}, 3, session.ErrUnavailable},
	} {
		got := errors.New("not done")
		w := &fanout{link: &Link{pub: new(publishState)}, done: func(err error) { got = err }}
		w.missing.Store(int32(len(test.answers)))
		for i, a := range test.answers {
			if i+1 == test.lost {
				w.answered(0, nil, session.ErrUnavailable)
			} else {
				w.answered(0, a, nil)
			}
		}
		if !errors.Is(got, test.want) {
			t.Errorf("%v, part %d lost: %v, want %v", test.answers, test.lost, got, test.want)
		}
	}
}

// TestNothingOvertakesWhatWasLost: a message was given up, and its client will send it again. The later ones have waited
// for it, and none of them may get ahead, whatever its QoS and RETAIN.
func TestNothingOvertakesWhatWasLost(t *testing.T) {
	for code, want := range map[shoalpb.Code]string{
		shoalpb.Code_CODE_DONE:        "append t2, retain t2, append t3",
		shoalpb.Code_CODE_RETAIN_FULL: "append t2, retain t2, append t3",
		shoalpb.Code_CODE_NOT_OWNER:   "",
	} {
		worldtest.Run(t, func(t *testing.T) {
			x := newWired(t)
			x.Tasks.Run(x.resumer.run)
			x.route(&shoalpb.Target{Group: x.N.View.RegisterOf("t")}, "t", 1)
			x.group = x.N.View.RegisterOf("t")
			_, l := x.linked("c")
			first := retained("t", "1")
			first.Qos = 2
			l.Received(1, false, first, func(error) {})
			l.Publish(retained("t", "2"), func(error) {})
			l.Publish(&shoalpb.Message{Topic: "t", Payload: []byte("3"), Qos: 1}, func(error) {})
			synctest.Wait()
			x.expect("the first", "received 1")
			x.answer(&shoalpb.Answer{Code: code})
			var got []string
			for range 3 {
				time.Sleep(time.Second / 10)
				commands := x.commands()
				for _, c := range commands {
					if c.Released == nil {
						got = append(got, describe(c))
					}
				}
				if commands != nil {
					x.answer()
				}
			}
			if all := strings.Join(got, ", "); all != want {
				t.Errorf("after %v the shard gets %q, want %q", code, all, want)
			}
		})
	}
}

// TestAnswerEndsTheWait: a message that waits for an earlier one of its topic leaves with that one's answer. No time passes.
func TestAnswerEndsTheWait(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		x.Tasks.Run(x.resumer.run)
		x.route(&shoalpb.Target{Group: 1}, "t", 2)
		_, l := x.linked("c")
		message := func(qos uint32) *shoalpb.Message { return &shoalpb.Message{Topic: "t", Qos: qos} }
		step := func(name, want string, answers ...*shoalpb.Answer) {
			t.Helper()
			synctest.Wait()
			x.expect(name, want)
			x.answer(answers...)
		}
		pending := func() *shoalpb.Answer { return &shoalpb.Answer{Code: shoalpb.Code_CODE_PENDING} }
		l.Publish(message(1), func(error) {})
		l.Received(2, false, message(2), func(error) {})
		step("QoS 1", "append t")
		step("QoS 2 after its answer", "received 2")
		l.Publish(message(1), func(error) {})
		for range 8 {
			step("a question", "released 2", pending())
		}
		synctest.Wait()
		l.Released(2, func(bool, error) {})
		step("PUBREL", "released 2")
		step("QoS 1 after PUBCOMP", "append t")
	})
}

// TestPublishReachesAll: a message reaches the subscribers of all shards and processes. It has an
// acknowledgement only where a subscriber wants one, and is acknowledged when all of these targets
// have answered.
func TestPublishReachesAll(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		b, here := x.member(), &local{}
		x.links.Attach(here)
		for to, qos := range map[*shoalpb.Target]uint32{{Group: 1}: 1, {Group: 2}: 0, {Node: "a", Boot: 1}: 1, {Node: "b", Boot: 1}: 2} {
			x.route(to, "t", qos)
		}
		c, l := x.linked("c")
		l.Publish(&shoalpb.Message{Topic: "t", Payload: []byte("1"), Qos: 1}, func(err error) { c.note("published ", err) })
		if r, some := x.Feed(2).Next(); here.got != "t" || !some || len(r.Volatiles) != 1 {
			t.Errorf("this node delivers %q, a shard with QoS 0 gets %v", here.got, r)
		}
		x.expect("a shard with QoS 1", "append t1")
		x.answer()
		x.got(c, "node b has not answered", "")
		if got := b.forwarded(); got != "t" {
			t.Errorf("node b gets %s", got)
		}
		clustertest.Eventually(t, "the publisher gets an answer", func() bool { return c.take() == "published <nil>" })
	})
}

// TestRetainedIsNeverVolatile: a retained message takes the way of QoS 1 to subscribers of QoS 0, whatever its own QoS is.
func TestRetainedIsNeverVolatile(t *testing.T) {
	for _, qos := range []uint32{0, 1} {
		worldtest.Run(t, func(t *testing.T) {
			x := newWired(t)
			b := x.member()
			name := "t"
			for x.node.View.RegisterOf(name) != x.group {
				name += "t"
			}
			x.route(&shoalpb.Target{Group: x.group}, name, 0)
			x.route(&shoalpb.Target{Node: "b", Boot: 1}, name, 0)
			c, l := x.linked("c")
			m, done := &shoalpb.Message{Topic: name, Qos: qos, Retain: true}, func(err error) { c.note("published ", err) }
			if qos == 0 {
				l.Follow(m, func() {}, done)
				x.expect("QoS 0", "append "+name)
			} else {
				l.Publish(m, done)
				x.expect("QoS 1", "append "+name+", retain "+name)
			}
			x.answer()
			x.got(c, "node b has not answered", "")
			if got := b.forwarded(); got != name {
				t.Errorf("node b gets %s", got)
			}
			clustertest.Eventually(t, "the publisher gets an answer", func() bool { return c.take() == "published <nil>" })
		})
	}
}

// TestRetainedBehindFormerOwners: a retained message of QoS 0 takes the log also if its client has just reconnected, and a later
// plain one follows it. They wait only if a Will is on its way, and overtake a waiting message of QoS 1 on another topic.
func TestRetainedBehindFormerOwners(t *testing.T) {
	for _, hasWill := range []bool{false, true} {
		t.Run(fmt.Sprint("will=", hasWill), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				x := newWired(t)
				x.route(&shoalpb.Target{Group: x.group}, "t/#", 1)
				x.Tasks.Run(x.resumer.run)
				_, l := x.linked("c")
				l.waitForOwners(hasWill)
				l.Publish(&shoalpb.Message{Topic: "t/job", Qos: 1}, func(error) {})
				for _, m := range []*shoalpb.Message{{Topic: "t/state", Retain: true}, {Topic: "t/reading"}} {
					if !l.Hold(m) {
						l.Follow(m, func() {}, func(error) {})
					}
				}
				time.Sleep(time.Second)
				want := "append t/job, append t/state, append t/reading"
				if !hasWill {
					x.expect("behind former owners", "append t/state, append t/reading")
					x.answer()
					want = "append t/job"
				}
				x.expect("still behind former owners", "")
				l.ownersDrained()
				time.Sleep(time.Second)
				x.expect("they have drained", want)
			})
		})
	}
}

// TestPublishToAMember: a shard with members of a Shared Subscription is told for which subscription it was picked. One
// with other subscribers, too, gets the message once for all of them.
func TestPublishToAMember(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		const share = "$share/g/t"
		for i, r := range []*shoalpb.RouteChange{{Filter: share, Present: true, Qos: 1, Members: 2, Attached: 1}, {Filter: "#", Present: true, Qos: 1}} {
			x.node.Commit(&shoalpb.Proposal{Batch: &shoalpb.Batch{
				Group: 1, SourceLife: 1, TargetLife: 1, First: uint64(i) + 1, Commands: []*shoalpb.Command{{Route: r}},
			}})
		}
		_, l := x.linked("c")
		for topic, want := range map[string]int{"t": 1, "other": 0} {
			l.Publish(&shoalpb.Message{Topic: topic, Qos: 1}, func(error) {})
			list := x.commands()
			if len(list) != 1 || len(list[0].Append.GetPicks()) != want || want > 0 && (list[0].Append.Picks[0].Share != share || list[0].Append.Picks[0].Only) {
				t.Errorf("%s: the shard gets %v", topic, list)
			}
			x.answer()
		}
	})
}

// TestReceivedNamesItsTargets: a durable publisher's QoS 2 message goes to the publisher's shard,
// which sends it to the others. Subscribers with QoS 0 get it directly, but not again when the
// client repeats it.
func TestReceivedNamesItsTargets(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		x.route(&shoalpb.Target{Group: 1}, "t", 2)
		x.route(&shoalpb.Target{Group: 2}, "t", 0)
		x.route(&shoalpb.Target{Node: "b", Boot: 1}, "t", 0)
		c, l := x.linked("c")
		for _, tc := range []struct {
			name   string
			dup    bool
			answer *shoalpb.Answer
			direct bool
			client string
		}{
			{"recorded, and all have it", false, nil, true, "<nil>"},
			{"recorded", false, &shoalpb.Answer{Code: shoalpb.Code_CODE_PENDING}, true, "<nil>"},
			{"a repeat", true, &shoalpb.Answer{Code: shoalpb.Code_CODE_PENDING}, false, "<nil>"},
			{"a repeat that is over", true, &shoalpb.Answer{Code: shoalpb.Code_CODE_KNOWN}, false, "<nil>"},
			{"refused", false, &shoalpb.Answer{Code: shoalpb.Code_CODE_ID_IN_USE}, false, session.ErrIDInUse.Error()},
		} {
			l.Received(5, tc.dup, &shoalpb.Message{Topic: "t", Qos: 2}, func(err error) { c.note(err) })
			list := x.commands()
			if len(list) != 1 || list[0].Received == nil {
				t.Fatalf("%s: the shard gets %v", tc.name, list)
			}
			r, targets := list[0].Received, ""
			for _, to := range r.Targets {
				targets += fmt.Sprintf("%d%s ", to.Group, to.Node)
			}
			if targets != "1 0b " || r.Client != "c" || r.Id != 5 || r.Dup != tc.dup || r.Retain != 0 {
				t.Errorf("%s: the shard sends it to %s; %v", tc.name, targets, r)
			}
			x.answer(tc.answer)
			x.got(c, tc.name, tc.client)
			if _, some := x.Feed(2).Next(); some != tc.direct {
				t.Errorf("%s: the shard with QoS 0 gets it: %t", tc.name, some)
			}
		}
	})
}

// TestLongShareNames: a message names each Shared Subscription that gets it. A client that publishes small messages
// to those with long names fills no memory, and all its messages arrive in order.
func TestLongShareNames(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		share := "$share/" + strings.Repeat("g", 60_000) + "/t"
		x.node.Commit(&shoalpb.Proposal{Batch: &shoalpb.Batch{
			Group: 1, SourceLife: 1, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{{Route: &shoalpb.RouteChange{Filter: share, Present: true, Qos: 1, Members: 1}}},
		}})
		x.Tasks.Run(x.resumer.run)
		_, l := x.linked("c")
		const messages = 200
		var answered atomic.Int32
		for i := range messages {
			l.Publish(&shoalpb.Message{Topic: "t", Payload: []byte{byte(i)}, Qos: 1}, func(error) { answered.Add(1) })
		}
		if took := l.pub.pickBytes.Load(); took > maxPickBytes+int64(len(share))+1000 {
			t.Errorf("%d messages of one byte take %d bytes", messages, took)
		}
		for next, end := 0, time.Now().Add(20*time.Second); next < messages; {
			if time.Now().After(end) {
				t.Fatalf("only %d messages have come", next)
			}
			list := x.commands()
			for _, c := range list {
				if got := int(c.Append.Message.Payload[0]); got != next {
					t.Fatalf("message %d comes after %d", got, next-1)
				}
				next++
			}
			if len(list) > 0 {
				x.answer()
			}
			time.Sleep(time.Millisecond)
		}
		clustertest.Eventually(t, "all are answered", func() bool { return answered.Load() == messages && l.pub.pickBytes.Load() == 0 })
	})
}
