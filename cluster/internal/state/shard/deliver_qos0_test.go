package shard

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	mqtt "github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// nodeModel keeps QoS 0 deliveries behind the entries that they follow, as a client's node does.
type nodeModel struct{ waiting []Volatile }

// before returns the deliveries that come before an entry, or all if that is nil.
func (n *nodeModel) before(d *mqtt.Delivery) (due []Volatile) {
	for len(n.waiting) > 0 && (d == nil || n.waiting[0].After < d.Seq || n.waiting[0].AtMs < d.AtMs) {
		due, n.waiting = append(due, n.waiting[0]), n.waiting[1:]
	}
	return due
}

// listen connects a client with a subscription of QoS 0.
func (f *fixture) listen(client, filter string) (conn uint64) {
	conn = f.open(client)
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: client, Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: filter}}}})
	return conn
}

func qos0Append(name, payload string, retain bool) *shoalpb.Command {
	return &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: name, Payload: []byte(payload), Retain: retain}}}
}

// missed returns what ValuesAfter visits.
func (f *fixture) missed(client string, conn, values uint64) (list []string, complete bool) {
	complete = f.m.ValuesAfter(client, conn, values, f.m.Clock(), func(v Volatile) bool {
		list = append(list, fmt.Sprint(v.Values, " ", v.Message.Topic, "=", strings.TrimSpace(string(v.Message.Payload))))
		return true
	})
	return list, complete
}

// TestFollowerKeepsRecentValues: it can repair what its leader has not delivered, with the later messages of those topics.
func TestFollowerKeepsRecentValues(t *testing.T) {
	f := newFixture(t, New(Config{Group: 1, Life: 1}))
	conn := f.listen("s", "#")
	f.do(qos0Append("a", "run", true))
	f.do(qos0Append("a", "stop", false))
	f.do(qos0Append("b", "plain", false))
	f.do(qos0Append("c", "", true))
	for values, want := range [][]string{{"1 a=run", "1 a=stop", "2 c="}, {"2 c="}, nil} {
		if got, complete := f.missed("s", conn, uint64(values)); !complete || !slices.Equal(got, want) {
			t.Errorf("after %d values: %q, complete: %t", values, got, complete)
		}
	}
	if n := f.m.Stats().Queued; n != 0 {
		t.Errorf("%d entries are queued", n)
	}
	restarted := f.restored(memRows{})
	if _, complete := restarted.missed("s", conn, 1); complete {
		t.Error("a replica that has restarted does not know that a value is gone")
	}
	if _, complete := restarted.missed("s", conn, 2); !complete {
		t.Error("a replica that has restarted wants to close a client that lacks nothing")
	}
	if next := f.open("s"); f.m.Values("s", next) != 0 || f.m.recent.Bytes() != 0 {
		t.Errorf("the next connection begins with %d values, and %d bytes are kept", f.m.Values("s", next), f.m.recent.Bytes())
	}
}

// TestReachesNobody: only a batch without any effect may be skipped.
func TestReachesNobody(t *testing.T) {
	f := newFixture(t, New(Config{Group: 1, Life: 1}))
	f.listen("connected", "connected")
	for client, sub := range map[string]*shoalpb.Subscribe{
		"away":      {Subscriptions: []*shoalpb.Subscription{{Filter: "away"}, {Filter: "stored", Qos: 1}}},
		"replaying": {Subscriptions: []*shoalpb.Subscription{{Filter: "replaying"}}, Replay: []uint32{AllRegisters}},
	} {
		sub.Client, sub.Conn = client, f.open(client)
		f.do(&shoalpb.Command{Subscribe: sub})
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: sub.Conn}})
	}
	acknowledged, picked := qos0Append("stored", "", true), qos0Append("away", "", true)
	acknowledged.Append.Message.Qos, picked.Append.Picks = 1, []*shoalpb.Pick{{Share: "$share/g/away"}}
	for name, c := range map[string]struct {
		command *shoalpb.Command
		fence   uint64
		want    bool
	}{
		"offline":          {qos0Append("away", "", true), 0, true},
		"QoS 0 in effect":  {qos0Append("stored", "", true), 0, true},
		"QoS 1":            {acknowledged, 0, false},
		"connected":        {qos0Append("connected", "", true), 0, false},
		"in a replay":      {qos0Append("replaying", "", true), 0, false},
		"for a member":     {picked, 0, false},
		"another command":  {retainCommand("away", "x", 0), 0, false},
		"an unknown fence": {qos0Append("away", "", true), 1, false},
	} {
		b := &shoalpb.Batch{Node: "n", Boot: 1, Fence: c.fence, Commands: []*shoalpb.Command{qos0Append("nobody", "", true), c.command}}
		if got := f.m.ReachesNobody(b); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// TestRecentValuesAge: any log entry frees the memory of old values.
func TestRecentValuesAge(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	conn := f.listen("s", "t")
	f.do(qos0Append("t", fmt.Sprintf("%-500000d", 1), true))
	f.tick(60_000)
	if _, complete := f.missed("s", conn, 0); complete || f.m.recent.Bytes() > 0 {
		t.Errorf("%d bytes are kept for good", f.m.recent.Bytes())
	}
}

// TestLightEntriesAreBounded: clients that hang with large retained sends take a bounded part of the disk, none of it from
// acknowledged messages, and stop no other retained send.
func TestLightEntriesAreBounded(t *testing.T) {
	f := newFixture(t, New(Config{Group: 1, Life: 1}))
	f.propose(&shoalpb.Proposal{Room: &shoalpb.Room{Capacity: 64 << 20, Limit: 60 << 20, Full: 60 << 20}})
	const clients, size = 50, 10_000
	for i := range clients {
		client := fmt.Sprint("s", i)
		f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
			Client: client, Conn: f.open(client), Subscriptions: []*shoalpb.Subscription{{Filter: "#"}}, Replay: []uint32{AllRegisters},
		}})
		topics := 0
		for r, ok := f.m.NextPageOf(client); ok && r.Messages > 0; r, ok = f.m.NextPageOf(client) {
			p := &shoalpb.Page{Client: client, Replay: r.ID, Group: r.Group, After: r.After, NextGroup: AllRegisters}
			for range min(r.Messages, max(r.Bytes/size, 1), 20) {
				topics++
				p.NextAfter = fmt.Sprintf("%04d", topics)
				p.Messages = append(p.Messages, &shoalpb.Message{Topic: p.NextAfter, Payload: make([]byte, size), Retain: true})
			}
			f.propose(&shoalpb.Proposal{Page: p})
		}
		if topics == 0 {
			t.Fatalf("the replay of %s cannot begin", client)
		}
	}
	if s, usage := f.m.Stats(), f.m.RoomUsage(); s.BodyBytes > 2<<20 || usage.Used > uint64(s.BodyBytes)/20 || s.Account() != nil {
		t.Errorf("the replays take %d bytes, and %d count for the limit on disk; %v", s.BodyBytes, usage.Used, s.Account())
	}
}
