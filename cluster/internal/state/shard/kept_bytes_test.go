package shard

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestManyIdentifiersCount: a queued message keeps the Subscription Identifiers of all subscriptions that match it,
// also when its contents have left memory. A user whose filters overlap gets no more memory than others, also if its
// queue was full of messages without them.
func TestManyIdentifiersCount(t *testing.T) {
	if testing.Short() {
		t.Skip("takes very many steps")
	}
	if heaptest.RanInChild(t) {
		return
	}
	config := testConfig()
	config.limits.Queued = 10_000
	f := newFixture(t, New(config))
	f.m.setFormat(logformat.FormatTaken)
	conn := f.openOf(1, "a", 0).Open.Conn
	const levels = 10
	for i := range 1 << (levels - 1) {
		filter := strings.Split("a/b/c/d/e/f/g/h/i/j", "/")
		for l := range levels {
			if i>>l&1 != 0 {
				filter[l] = "+"
			}
		}
		f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn,
			Subscriptions: []*shoalpb.Subscription{{Filter: strings.Join(filter, "/"), Qos: 1, Identifier: uint32(i + 1)}}}})
	}
	f.subscribe("a", conn, "plain", 1)
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "a", Conn: conn}})
	before := heaptest.Live()
	for i := range 9000 {
		f.append("plain", i)
	}
	for i := range 9000 {
		f.append("a/b/c/d/e/f/g/h/i/j", i)
	}
	s := f.m.sessions.byClient["a"]
	if took := heaptest.Live() - before; took > 5<<20 {
		t.Errorf("%d entries, which count for %d more, take %d bytes", s.queue.Len(), s.queue.Heavy(), took)
	}
	if s.queue.Len() == 0 || s.queue.Heavy() == 0 {
		t.Errorf("%d entries count for %d more", s.queue.Len(), s.queue.Heavy())
	}
}

// TestRetainedSendsRememberLittle: retained sends that wait for clients remember which topics came meanwhile. A user with many of
// them, or with long topics, fills no memory.
func TestRetainedSendsRememberLittle(t *testing.T) {
	if testing.Short() {
		t.Skip("takes very many steps")
	}
	if heaptest.RanInChild(t) {
		return
	}
	for name, tc := range map[string]struct{ sessions, filters, topics, long int }{
		"long topics":  {100, 1, 15, 60_000},
		"many topics":  {200, 1, 1000, 100},
		"many replays": {2, 256, 3, 60_000},
	} {
		t.Run(name, func(t *testing.T) {
			config := testConfig()
			config.limits.HeldBytes = 16 << 20
			f := newFixture(t, New(config))
			f.m.setFormat(logformat.FormatTaken)
			for i := range tc.sessions {
				client := fmt.Sprint("c", i)
				conn := f.openOf(1, client, 0).Open.Conn
				for k := range tc.filters {
					filter := strings.Split("a/a/a/a/a/a/a/a", "/")
					for l := range filter {
						if k>>l&1 != 0 {
							filter[l] = "+"
						}
					}
					if a := f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: client, Conn: conn,
						Subscriptions: []*shoalpb.Subscription{{Filter: strings.Join(filter, "/") + "/#", Qos: 1}}, Replay: []uint32{AllRegisters}}}); a.Subscribe == nil {
						t.Fatal(a)
					}
				}
			}
			before := heaptest.Live()
			for i := range tc.topics {
				m := &shoalpb.Message{Topic: fmt.Sprint("a/a/a/a/a/a/a/a/", i, strings.Repeat("x", tc.long)), Payload: []byte("x"), Qos: 1, Retain: true}
				f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}})
			}
			queued := int(f.m.Stats().Queued) * 40
			if took := heaptest.Live() - before - queued; took > 8<<20 {
				t.Errorf("%d sessions take %d bytes, and count for %d", tc.sessions, took, f.m.quotas.Total().Noted)
			}
			runtime.KeepAlive(f)
		})
	}
}

// TestLongNamesCount: a user gets fewer sessions if its Client Identifiers are long, and others find room.
func TestLongNamesCount(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	config := testConfig()
	config.limits.Sessions = 10_000
	f := newFixture(t, New(config))
	f.m.setFormat(logformat.FormatTaken)
	long := strings.Repeat("x", 1000)
	before := heaptest.Live()
	opened := untilFull(t, 10_000, func(i int) *shoalpb.Answer { return f.openOf(1, fmt.Sprint(i, long), 0) })
	if took := heaptest.Live() - before; took > 8<<20 {
		t.Errorf("%d sessions take %d bytes", opened, took)
	}
	for i := range 100 {
		if a := f.openOf(2, fmt.Sprint("b", i), 0); a.Open == nil {
			t.Fatalf("session %d of another user: %v", i, a)
		}
	}
}

// TestPicksFillAnOutbox: a small message for a Shared Subscription with a long name takes much room in an outbox, so
// the outbox is full before it fills the memory.
func TestPicksFillAnOutbox(t *testing.T) {
	config := testConfig()
	config.outboxBytes = 1 << 20
	f := newFixture(t, New(config))
	conn, to := f.open("a"), &shoalpb.Target{Group: 2}
	share := "$share/" + strings.Repeat("g", 60_000) + "/t"
	for id := range uint32(20) {
		f.do(&shoalpb.Command{Received: &shoalpb.Received{
			Client: "a", Conn: conn, Id: id + 1, Hash: uint64(id), Message: &shoalpb.Message{Topic: "t", Qos: 2},
			Targets: []*shoalpb.Target{to}, Picks: []*shoalpb.TargetPick{{Target: to, Pick: &shoalpb.Pick{Share: share}}},
		}})
	}
	if !f.m.HasFullOutbox() {
		_, bytes := f.m.outboxes.Size()
		t.Errorf("an outbox with 20 picks of 60 KB counts %d bytes", bytes)
	}
}

// TestRetainedSendsShareTheirPlace: thousands of retained sends may wait behind the same long topic.
func TestRetainedSendsShareTheirPlace(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	f := newFixture(t, New(testConfig()))
	const sessions = 200
	for i := range sessions {
		client := fmt.Sprint("c", i)
		conn := f.open(client)
		f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: client, Conn: conn,
			Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1}}, Replay: []uint32{AllRegisters}}})
	}
	before := heaptest.Live()
	for i := range sessions {
		after := strings.Repeat("x", 60_000)
		f.propose(&shoalpb.Proposal{Page: &shoalpb.Page{Client: fmt.Sprint("c", i), Replay: uint64(i + 1), Group: AllRegisters, NextGroup: AllRegisters, NextAfter: after}})
	}
	if took := heaptest.Live() - before; took > 1<<20 {
		t.Errorf("%d replays behind one topic take %d bytes", sessions, took)
	}
	for i := range sessions {
		if r := sendRows(f.m.sessions.byClient[fmt.Sprint("c", i)])[0]; len(r.After) != 60_000 {
			t.Fatalf("replay %d stands at a topic of %d bytes", i, len(r.After))
		}
	}
}
