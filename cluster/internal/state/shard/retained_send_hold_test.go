package shard

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// holdFixture has a session with a subscription to old/#, and a SUBSCRIBE of + and +/marker whose retained send has not begun.
func holdFixture(t *testing.T, qos uint32) *valueFixture {
	f := &valueFixture{fixture: newFixture(t, New(testConfig())), rows: memRows{}}
	f.format, f.fixture.eff = logformat.FormatShortages, &f.eff
	f.conn = f.open("s")
	f.subscribe("s", f.conn, "old/#", 1)
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "s", Conn: f.conn, RetainedFirst: true, Replay: []uint32{AllRegisters, 0},
		Subscriptions: []*shoalpb.Subscription{{Filter: "+", Qos: qos}, {Filter: "+/marker", Qos: qos, RetainHandling: 2}},
	}})
	return f
}

func (f *valueFixture) tick(ms uint64) {
	f.clockMs = f.m.Clock() + ms
	f.propose(&shoalpb.Proposal{Tick: &shoalpb.Tick{}})
}

func (f *valueFixture) ack(seqs ...uint64) {
	f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "s", Conn: f.conn, Seqs: seqs}})
}

func (f *valueFixture) expectNoHold() {
	f.t.Helper()
	if _, hasHeld := f.m.sends.NextRelease(); hasHeld || f.m.sends.HasMoved() || f.m.sends.Holding() > 0 {
		f.t.Errorf("%d sessions still have holds; messages: %t", f.m.sends.Holding(), hasHeld)
	}
}

// TestLiveMessagesWaitForRetained: only what an older subscription brings, or what replaces a retained message, passes.
func TestLiveMessagesWaitForRetained(t *testing.T) {
	f := holdFixture(t, 1)
	f.plain("a", "a1")
	f.plain("x/marker", "marker")
	f.plain("old/marker", "old")
	f.live("c", "c1", "p")
	f.live("c", "c2", "p")
	f.restore()
	f.page(f.index, AllRegisters, AllRegisters, value("a", "a0", "p"))
	f.expect("old c1* a0*")
	f.restore()
	f.page(f.index, AllRegisters, 0, value("b", "b0", "p"), value("c", "c2", "p"))
	f.plain("a", "a2")
	f.expect("old c1* a0* b0* a1 marker c2 a2")
	f.ack(1, 2, 3, 4, 5, 6, 7, 8)
	f.expectNoHold()
}

// TestNoValueOvertakesWaitingMessage: neither live, nor in a page that was read before the wait began.
func TestNoValueOvertakesWaitingMessage(t *testing.T) {
	f := holdFixture(t, 1)
	f.plain("a", "a1")
	f.page(0, AllRegisters, 0, value("a", "a2", "p"))
	f.live("a", "a2", "p")
	f.expect("")
	f.page(f.index, AllRegisters, 0, value("a", "a2", "p"), value("b", "b0", "p"))
	f.expect("b0* a1 a2*")
}

// TestQoS0WaitsUntilPagesAreRead: it would overtake them in the queue.
func TestQoS0WaitsUntilPagesAreRead(t *testing.T) {
	f := holdFixture(t, 1)
	f.page(f.index, AllRegisters, 0, value("a", "a0", "p"), value("b", "b0", "p"))
	m := &shoalpb.Message{Topic: "a", Payload: []byte("a1")}
	f.m.MatchVolatile(m, nil, func(v Volatile) bool {
		if !v.Joins {
			t.Error("the message bypasses the log")
		}
		return true
	})
	f.propose(&shoalpb.Proposal{Live: &shoalpb.Live{Client: "s", Conn: f.conn, Message: m}})
	f.tick(retainedsend.MaxStallMs - 1)
	f.ack(1)
	f.tick(retainedsend.MaxStallMs - 1)
	f.restore()
	f.expect("b0*")
	f.ack(2)
	f.expect("beside:a1")
	f.expectNoHold()
}

// TestWaitingMessagesPass: however the wait ends, they are queued in order, and no page brings an older value afterwards.
func TestWaitingMessagesPass(t *testing.T) {
	for name, end := range map[string]func(*valueFixture) (more string){
		"stall": func(f *valueFixture) string {
			if at, has := f.m.NextDeadline(); !has || at != f.m.Clock()+retainedsend.MaxStallMs {
				f.t.Errorf("the next deadline is %d, %v at %d", at, has, f.m.Clock())
			}
			f.tick(retainedsend.MaxStallMs)
			return ""
		},
		"half of a lifetime": func(f *valueFixture) string {
			f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "b", Payload: []byte("b2"), Qos: 1, ExpiryMs: new(uint64(1000))}}})
			f.restore()
			f.tick(499)
			f.expect("")
			f.tick(1)
			return " b2"
		},
		"next connection": func(f *valueFixture) string {
			f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "s", Conn: f.conn, Drained: true}})
			f.conn = f.open("s")
			return ""
		},
		"full queue": func(f *valueFixture) string {
			f.setLimits("s", &shoalpb.QueueLimits{Messages: 2})
			f.plain("b", "b2")
			f.setLimits("s", &shoalpb.QueueLimits{Messages: 100})
			return " b2"
		},
		"too many bytes": func(f *valueFixture) string {
			large := strings.Repeat("x", retainedsend.MaxHoldBytes)
			f.plain("b", large)
			return " " + large
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := holdFixture(t, 1)
			f.plain("a", "a1")
			f.plain("b", "b1")
			f.restore()
			f.expect("")
			more := end(f)
			f.expectNoHold()
			f.page(f.index, AllRegisters, 0, value("a", "a0", "p"))
			if got := f.got(); got != "a1 b1"+more {
				t.Errorf("got %.50s", got)
			}
		})
	}
}

// TestWaitingMessageExpires: the wait counts towards its Message Expiry Interval.
func TestWaitingMessageExpires(t *testing.T) {
	f := holdFixture(t, 1)
	f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "a", Payload: []byte("a1"), Qos: 1, ExpiryMs: new(uint64(1000))}}})
	f.plain("b", "b1")
	f.tick(retainedsend.MaxStallMs)
	f.expect("b1")
}

// TestEndedSessionLeavesNoHold: its waiting messages end with it, like its queue.
func TestEndedSessionLeavesNoHold(t *testing.T) {
	f := holdFixture(t, 1)
	f.plain("a", "a1")
	f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "s", CleanStart: true, ExpiryS: 10, Window: 10}})
	f.expectNoHold()
}

// TestWaitingMessagesMoveWithTheirSession: a shard that is paused keeps them, and the other shard delivers them.
func TestWaitingMessagesMoveWithTheirSession(t *testing.T) {
	from, all := holdFixture(t, 1), []byte{1}
	from.tick(50_000)
	from.plain("a", "a1")
	from.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 1, Slots: all, Paused: 1}})
	from.tick(retainedsend.MaxStallMs)
	page, _, _, err := from.m.Depart(all, false, Departure{}, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	page.Transfer, page.Page = 1, 1
	to := &valueFixture{fixture: newFixture(t, New(Config{Group: 2, Life: 1})), conn: from.conn}
	to.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 1, Slots: []byte{0}, Paused: 1}})
	to.propose(&shoalpb.Proposal{Arrival: page})
	to.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 2, Slots: all}})
	to.tick(1)
	to.expect("a1")
	to.expectNoHold()
	from.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 2, Slots: []byte{0}}})
	from.tick(1)
	from.expectNoHold()
}

// TestHoldsLoseNothing: whatever sessions do during their retained sends, each gets the live messages of a topic once and in
// order. A replica that restarts, and so has its subscribers in another order, keeps the same state.
func TestHoldsLoseNothing(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		f, other, rows := newFixture(t, New(testConfig())), newFixture(t, New(testConfig())), memRows{}
		do := func(c *shoalpb.Command) *shoalpb.Answer {
			other.do(proto.CloneOf(c))
			return f.do(c)
		}
		propose := func(p *shoalpb.Proposal) {
			other.clockMs = f.clockMs
			other.propose(proto.CloneOf(p))
			f.propose(p)
		}
		clients, topics := []string{"z", "y", "x"}, []string{"a", "b", "c"}
		conns, owed := map[string]uint64{}, map[string]map[string][]string{}
		open := func(client string) {
			conns[client] = do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: 3600, Window: 200}}).Open.Conn
		}
		for _, client := range clients {
			open(client)
			owed[client] = map[string][]string{}
		}
		for n := range rapid.IntRange(1, 60).Draw(rt, "steps") {
			client, name := rapid.SampledFrom(clients).Draw(rt, "client"), rapid.SampledFrom(topics).Draw(rt, "topic")
			switch rapid.IntRange(0, 9).Draw(rt, "step") {
			case 0, 1:
				do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
					Client: client, Conn: conns[client], RetainedFirst: true, Replay: []uint32{AllRegisters}, Subscriptions: []*shoalpb.Subscription{{Filter: name, Qos: 1}},
				}})
				owed[client][name] = append(owed[client][name], "")
			case 2:
				if r, has := f.m.NextPageOf(client); has {
					propose(&shoalpb.Proposal{Page: &shoalpb.Page{Client: client, Replay: r.ID, Group: r.Group, ReadIndex: r.Index}})
				}
			case 3:
				do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conns[client], Drained: true}})
				open(client)
			case 4:
				f.clockMs += retainedsend.MaxStallMs / 2
				propose(&shoalpb.Proposal{Tick: &shoalpb.Tick{}})
			case 5:
				other = other.restored(rows)
			default:
				do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: name, Payload: fmt.Append(nil, n), Qos: 1}}})
				for _, byTopic := range owed {
					if byTopic[name] != nil {
						byTopic[name] = append(byTopic[name], fmt.Sprint(n))
					}
				}
			}
			if f.m.Digest() != other.m.Digest() {
				rt.Fatal("the replicas differ")
			}
		}
		f.clockMs += retainedsend.MaxStallMs
		propose(&shoalpb.Proposal{Tick: &shoalpb.Tick{}})
		for _, client := range clients {
			got := map[string][]string{}
			f.m.Entries(client, conns[client], 0, 100, 0, func(d mqtt.Delivery, _ Stored) bool {
				got[d.Message.Topic] = append(got[d.Message.Topic], string(d.Message.Payload))
				return true
			})
			for name, want := range owed[client] {
				if want = slices.DeleteFunc(want, func(s string) bool { return s == "" }); !slices.Equal(got[name], want) {
					rt.Errorf("%s has got %q of %s, want %q", client, got[name], name, want)
				}
			}
		}
	})
}
