package link

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// reroute makes the n-th change of the routes of shard 1.
func (x *rig) reroute(n uint64, r *shoalpb.RouteChange) {
	r.Present = true
	x.node.Commit(&shoalpb.Proposal{Batch: &shoalpb.Batch{Group: 1, SourceLife: 1, TargetLife: 1, First: n, Commands: []*shoalpb.Command{{Route: r}}}})
}

// beside returns the messages that shard 1 gets beside its log now, and whether its leader is asked to confirm them.
func (x *rig) beside() (got string, asked bool) {
	for r, some := x.Feed(1).Next(); some; r, some = x.Feed(1).Next() {
		for _, m := range r.Volatiles {
			got += m.Topic + string(m.Payload)
		}
		asked = asked || len(r.Volatiles) == 0
	}
	return got, asked
}

// confirmBeside lets the leader of shard 1 confirm n messages.
func (x *rig) confirmBeside(n uint64) {
	x.t.Helper()
	w := leader.FeedWord{}
	w.Taken = n
	if err := x.Feed(1).Take(w); err != nil {
		x.t.Fatal(err)
	}
}

// TestOrderWhileQoSRises: a shard has only subscribers with QoS 0, so it gets a message beside its log. Then one with a
// higher QoS joins. The next message of that topic goes through the log only when the leader has passed on the first.
func TestOrderWhileQoSRises(t *testing.T) {
	for _, tc := range []struct {
		name     string
		received bool
		joins    *shoalpb.RouteChange
		second   string
	}{
		{"QoS 1", false, &shoalpb.RouteChange{Filter: "t", Qos: 1}, "append t2"},
		{"another filter", false, &shoalpb.RouteChange{Filter: "#", Qos: 1}, "append t2"},
		{"a member", false, &shoalpb.RouteChange{Filter: "$share/g/t", Qos: 1, Members: 1, Attached: 1}, "append t2"},
		{"QoS 2 of a durable session", true, &shoalpb.RouteChange{Filter: "t", Qos: 2}, "received 2"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				x := newWired(t)
				x.reroute(1, &shoalpb.RouteChange{Filter: "t"})
				x.reroute(2, &shoalpb.RouteChange{Filter: "other", Qos: 1})
				_, l := x.linked("c")
				publish := func(id uint16) {
					m := &shoalpb.Message{Topic: "t", Payload: fmt.Append(nil, id), Qos: 1, Publisher: "c"}
					if tc.received {
						m.Qos = 2
						l.Received(id, false, m, func(error) {})
					} else {
						l.Publish(m, func(error) {})
					}
				}
				publish(1)
				l.Publish(&shoalpb.Message{Topic: "other", Qos: 1, Publisher: "c"}, func(error) {})
				x.reroute(3, tc.joins)
				publish(2)
				first := "append other" // other topics do not wait
				if tc.received {
					first = "received 1, " + first
				}
				x.expect("the first message has not left", first)
				x.answer()
				if got, _ := x.beside(); got != "t1" {
					t.Fatalf("beside the log, the shard gets %q", got)
				}
				l.resume()
				x.expect("the first message is on its way", "")
				if _, asked := x.beside(); !asked {
					t.Error("the leader is not asked whether it has the first message")
				}
				x.confirmBeside(1)
				l.resume()
				x.expect("the leader has passed it on", tc.second)
			})
		})
	}
}

// TestOrderBesideMembers: a shard has a subscriber with QoS 0, and a member with QoS 1 who gets every other message.
// All messages take the same way to the shard, and both members get their turns.
func TestOrderBesideMembers(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		member := &shoalpb.RouteChange{Filter: "$share/g/t", Present: true, Qos: 1, Members: 1, Attached: 1}
		x.reroute(1, &shoalpb.RouteChange{Filter: "t"})
		x.reroute(2, member)
		x.node.Commit(&shoalpb.Proposal{Batch: &shoalpb.Batch{Group: 2, SourceLife: 1, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{{Route: member}}}})
		_, l := x.linked("c")
		picks := 0
		for i := range 4 {
			l.Publish(&shoalpb.Message{Topic: "t", Qos: 1}, func(error) {})
			list := x.commands()
			if got, _ := x.beside(); len(list) != 1 || got != "" {
				t.Fatalf("message %d: the shard gets %v, and %q beside its log", i, list, got)
			}
			picks += len(list[0].Append.Picks)
			x.answer()
		}
		if picks != 2 {
			t.Errorf("its member gets %d of 4 messages", picks)
		}
	})
}

// TestNothingOvertakesRetainedQoS2: a connection loses its session while its retained QoS 2 message is in the outbox of its
// shard. It never learns when that message arrives, so the next one of the topic must not go to the register.
func TestNothingOvertakesRetainedQoS2(t *testing.T) {
	for qos := range uint32(2) {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			_, l := x.connected("c")
			older, newer := retained("t", "1"), retained("t", "2")
			older.Qos, newer.Qos = 2, qos
			l.Received(5, false, older, func(error) {})
			if qos == 0 {
				l.Retain(newer, func() {})
			} else {
				l.Publish(newer, func(error) {})
			}
			l.Retain(&shoalpb.Message{Topic: "other", Payload: []byte("3"), Retain: true}, func() {})
			x.expect("PUBLISH", "received 5")
			x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_PENDING})
			l.Close(session.CloseRequest{})
			time.Sleep(20 * time.Millisecond)
			x.expect("it asks again", "received 5 dup")
			x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_NOT_OWNER})
			l.resume()
			x.expect(fmt.Sprint("QoS ", qos), "retain other3")
			x.answer()
			if lost := x.dropped("retain_lost"); !l.HasDrained() || lost != 1-int(qos) {
				t.Errorf("QoS %d: drained: %t, %d messages count as lost", qos, l.HasDrained(), lost)
			}
			time.Sleep(settleTimeout)
		})
	}
}
