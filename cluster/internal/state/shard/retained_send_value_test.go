package shard

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// valueFixture is a shard with one session that has subscribed to # and is owed a
// retained send. Topics of the form "2/…" have their registers in shard 2, all others here.
type valueFixture struct {
	*fixture
	conn uint64
	eff  Effects
	rows memRows
}

func newValueFixture(t *testing.T, qos uint32) *valueFixture {
	config := testConfig()
	config.RegisterOf = func(name string) uint32 {
		if strings.HasPrefix(name, "2/") {
			return 2
		}
		return 1
	}
	f := &valueFixture{fixture: newFixture(t, New(config)), rows: memRows{}}
	f.format, f.fixture.eff = logformat.FormatTaken, &f.eff
	f.conn = f.open("s")
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "s", Conn: f.conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: qos}}, Replay: []uint32{1},
	}})
	return f
}

func value(name, payload, by string) *shoalpb.Message {
	return &shoalpb.Message{Topic: name, Payload: []byte(payload), Qos: 1, Retain: true, Publisher: by}
}

func (f *valueFixture) live(name, payload, by string) {
	f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: value(name, payload, by)}})
}

// liveQoS0 is a message that was published with QoS 0.
func (f *valueFixture) liveQoS0(name, payload, by string) {
	m := value(name, payload, by)
	m.Qos = 0
	f.m.MatchVolatile(m, nil, func(v Volatile) bool {
		if v.Joins {
			f.propose(&shoalpb.Proposal{Live: &shoalpb.Live{Client: v.Client, Conn: v.Conn, Message: v.Message}})
		} else {
			f.eff.Volatile = append(f.eff.Volatile, v)
		}
		return true
	})
}

// page proposes a page as the leader does that asked for it now.
func (f *valueFixture) page(asked uint64, group, next uint32, messages ...*shoalpb.Message) {
	after := ""
	for _, r := range sendRows(f.m.sessions.byClient["s"]) {
		after = r.After
	}
	f.propose(&shoalpb.Proposal{Page: &shoalpb.Page{
		Client: "s", Replay: 1, Group: group, After: after, NextGroup: next, Messages: messages, ReadIndex: asked,
	}})
}

// got is what the session has in its queue, and what went beside it.
func (f *valueFixture) got() string {
	var list []string
	f.m.Entries("s", f.conn, 0, 100, 0, func(d mqtt.Delivery, _ Stored) bool {
		list = append(list, fmt.Sprintf("%s%s", d.Message.Payload, []string{"", "*"}[boolToInt(d.Retain)]))
		return true
	})
	for _, v := range f.eff.Volatile {
		list = append(list, "beside:"+string(v.Message.Payload))
	}
	return strings.Join(list, " ")
}

func (f *valueFixture) expect(want string) {
	f.t.Helper()
	if got := f.got(); got != want {
		f.t.Errorf("got %s, want %s", got, want)
	}
}

// restore goes on with what the state file has.
func (f *valueFixture) restore() {
	f.t.Helper()
	f.m = f.restored(f.rows).m
}

// TestRetainedSendValue: the first live message of a topic that a retained send has not passed is its
// value, with RETAIN 1 (*); the page leaves the topic out. One that it has passed is a
// live message, and so is what clears a topic.
func TestRetainedSendValue(t *testing.T) {
	f := newValueFixture(t, 1)
	f.live("a", "a1", "p")
	f.live("a", "a2", "p")
	f.live("2/x", "", "p")
	f.live("2/x", "x1", "p")
	f.expect("a1* a2  x1*")
	f.restore()
	f.page(f.index, 1, 2, value("a", "a2", "p"), value("b", "b0", "q"))
	f.live("b", "b1", "p")
	f.live("2/y", "y1", "p")
	f.restore()
	f.expect("a1* a2  x1* b0* b1 y1*")
	f.page(f.index, 2, 0, value("2/x", "x1", "p"), value("2/y", "y0", "p"), value("2/z", "z0", "p"))
	f.expect("a1* a2  x1* b0* b1 y1* z0*")
}

// TestRetainedSendInOrderOfLevels: retained messages come in the order of topics, level by level, in which "a-b" follows
// "a/b". So a live message of "a-b" is newer than one that comes on the next page. A retained send that an older build has
// begun begins anew.
func TestRetainedSendInOrderOfLevels(t *testing.T) {
	f := newValueFixture(t, 1)
	f.page(f.index, 1, 1, value("a/b", "1", "p"))
	f.page(f.index, AllRegisters, AllRegisters)
	for _, r := range sendRows(f.m.sessions.byClient["s"]) {
		if r.Group != AllRegisters || r.After != "" {
			t.Fatalf("the replay stands at %d/%s", r.Group, r.After)
		}
	}
	p := &shoalpb.Page{Client: "s", Replay: 1, Group: AllRegisters, NextGroup: AllRegisters, NextAfter: "a/b", ReadIndex: f.index}
	f.propose(&shoalpb.Proposal{Page: p})
	f.live("a/b", "2", "p")
	f.live("a-b", "2", "p")
	f.page(f.index, AllRegisters, 0, value("a-b", "1", "p"), value("b", "1", "p"))
	f.expect("1* 2 2* 1*")
}

// TestRetainedSendValueOfTwoWriters: a value whose publisher's messages did not come live is
// newer than what came before the page was asked for, and may be older than what came
// later: then it is asked for again, with the rest of the page.
func TestRetainedSendValueOfTwoWriters(t *testing.T) {
	for _, restored := range []bool{false, true} {
		f := newValueFixture(t, 1)
		f.live("b", "b1", "p")
		asked := f.index
		if restored {
			f.restore()
		}
		f.live("c", "c1", "p")
		f.page(asked, 1, 0, value("a", "a0", "q"), value("b", "b0", "q"), value("c", "c0", "q"), value("d", "d0", "q"))
		f.expect("b1* c1* a0* b0")
		if restored {
			f.restore()
		}
		r := sendRows(f.m.sessions.byClient["s"])[0]
		if r.Group != 1 || r.After != "b" {
			t.Fatalf("the replay stands at %d/%s", r.Group, r.After)
		}
		f.page(f.index, 1, 0, value("c", "c0", "q"), value("d", "d0", "q"))
		f.expect("b1* c1* a0* b0 c0 d0*")
		if f.m.Stats().RetainedSends != 0 {
			t.Error("the replay goes on")
		}
	}
}

// TestRetainedSendQoS0: retained messages of QoS 0 in effect never come after a newer live one:
// that waits in the queue behind them, whoever published it with which QoS.
func TestRetainedSendQoS0(t *testing.T) {
	for _, granted := range []uint32{0, 1} {
		publish := (*valueFixture).liveQoS0
		if granted == 0 {
			publish = (*valueFixture).live // published with QoS 1
		}
		f := newValueFixture(t, granted)
		publish(f, "a", "a1", "p")
		old := value("b", "b0", "p")
		old.Qos = 0
		f.page(f.index, 1, 0, value("a", "a0", "p"), old)
		publish(f, "b", "b1", "p")
		f.expect("a1* b0* b1")
		f.restore()
		publish(f, "b", "b2", "p")
		f.expect("a1* b0* b1 b2")
		var seqs []uint64
		f.m.Entries("s", f.conn, 0, 100, 0, func(d mqtt.Delivery, _ Stored) bool {
			seqs = append(seqs, d.Seq)
			return true
		})
		f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "s", Conn: f.conn, Seqs: slices.Clone(seqs)}})
		publish(f, "b", "b3", "p")
		f.expect("beside:b3")
	}
}

// TestRetainedSendQoS0Full: what joins the queue pushes nothing out of it.
func TestRetainedSendQoS0Full(t *testing.T) {
	f := newValueFixture(t, 0)
	f.setLimits("s", &shoalpb.QueueLimits{Messages: 1})
	f.live("a", "a1", "p")
	f.live("b", "b1", "p")
	f.expect("a1*")
	if n := f.m.Stats().QueueFull; n != 1 {
		t.Errorf("%d counted", n)
	}
}

// TestSystemTopicsBypassRetainedSend: what only the server publishes has no retained message that a
// retained send could bring. It must not go through the log, because it comes again and again.
func TestSystemTopicsBypassRetainedSend(t *testing.T) {
	f := newValueFixture(t, 0)
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "s", Conn: f.conn, Subscriptions: []*shoalpb.Subscription{{Filter: "$SYS/#"}}, Replay: []uint32{1},
	}})
	for name, want := range map[string]bool{"$SYS/broker/uptime": false, "$SYS/broker/connection/b/state": true} {
		deliveries := 0
		f.m.MatchVolatile(value(name, "1", ""), nil, func(v Volatile) bool {
			deliveries++
			if v.Joins != want {
				t.Errorf("%s joins the queue: %t", name, v.Joins)
			}
			return true
		})
		if deliveries != 1 {
			t.Errorf("%s: %d deliveries", name, deliveries)
		}
	}
}

// TestRetainedSendKeepsQoS: the shard's route still has QoS 0, for an older subscriber, when a client subscribes with
// QoS 1. A retained message of QoS 1 that is published now comes beside the log, with its QoS in m.Qos. It must not
// take the place of the retained message with QoS 0: the client loses it if its connection breaks.
func TestRetainedSendKeepsQoS(t *testing.T) {
	f := newValueFixture(t, 1)
	m := value("a", "a1", "p") // QoS 1, acknowledged to its publisher
	f.m.MatchVolatile(m, nil, func(v Volatile) bool {
		if v.Joins {
			f.propose(&shoalpb.Proposal{Live: &shoalpb.Live{Client: v.Client, Conn: v.Conn, Message: v.Message}})
		}
		return true
	})
	f.page(f.index, 1, 0, m)
	// The connection breaks before the client has read anything.
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "s", Conn: f.conn, Drained: true}})
	f.conn = f.open("s")
	f.expect("a1*")
}

// TestRetainedSendAfterFullQueue: a live message did not fit into the queue while a retained send waits for its topic. The retained send
// must bring it, even if the client has got an older message of the same publisher: otherwise it keeps that for ever.
func TestRetainedSendAfterFullQueue(t *testing.T) {
	f := newValueFixture(t, 1)
	f.setLimits("s", &shoalpb.QueueLimits{Messages: 1, Bytes: 1 << 20, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW})
	f.live("a", "a1", "p")
	f.live("a", "a2", "p") // does not fit
	f.expect("a1*")
	f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "s", Conn: f.conn, Seqs: []uint64{1}}})
	f.page(f.index, 1, 0, value("a", "a2", "p"))
	f.expect("a2")
}
