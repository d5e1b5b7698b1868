package shard

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func newCopiesFixture(t *testing.T) *fixture {
	f := newFixture(t, New(testConfig()))
	f.propose(Limits{SeparateCopies: true}.Proposal())
	return f
}

// identify subscribes with QoS 1 and an identifier. With retained send, the subscription waits for retained messages.
func (f *fixture) identify(client string, conn uint64, filter string, id uint32, replay bool) {
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: client, Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: filter, Qos: 1, Identifier: id}},
		Replay: []uint32{uint32(boolToInt(replay)) * AllRegisters},
	}})
}

// copies describes the entries of a queue. A star is RETAIN 1.
func (f *fixture) copies(client string) (list []string) {
	add := func(m *shoalpb.Message, ids []uint32, retain bool) {
		list = append(list, fmt.Sprintf("%s%v%s", m.Payload, ids, strings.Repeat("*", boolToInt(retain))))
	}
	for i := 0; f.eff != nil && i < len(f.eff.Volatile); i++ {
		v := f.eff.Volatile[i]
		add(v.Message, v.Identifiers, v.Retain)
	}
	f.m.Queued(client, 0, 1000, 0, func(d mqtt.Delivery, _ Stored) { add(d.Message, d.Identifiers, d.Retain) })
	return list
}

// TestCopiesAreBounded: above MaxCopies a session gets one copy with all identifiers.
func TestCopiesAreBounded(t *testing.T) {
	for identified, want := range map[int]int{topic.MaxCopies: topic.MaxCopies + 1, topic.MaxCopies + 1: 1} {
		f := newCopiesFixture(t)
		conn := f.open("s")
		f.identify("s", conn, "#", 0, false)
		for i := 1; i <= identified; i++ {
			f.identify("s", conn, strings.Repeat("a/", i)+"#", uint32(i), false)
		}
		f.append(strings.Repeat("a/", identified)+"a", 1)
		entries, ids := 0, 0
		f.m.Queued("s", 0, 1000, 0, func(d mqtt.Delivery, _ Stored) { entries, ids = entries+1, ids+len(d.Identifiers) })
		if entries != want || ids != identified {
			t.Errorf("%d subscriptions with an identifier: %d copies with %d identifiers", identified, entries, ids)
		}
	}
}

// TestCopyIsValueOfItsOwnRetainedSend: a live message stands in for the retained one only in the copy of a subscription
// that waits for it, also if it comes beside the log.
func TestCopyIsValueOfItsOwnRetainedSend(t *testing.T) {
	for _, beside := range []bool{false, true} {
		f := newCopiesFixture(t)
		conn := f.open("s")
		f.identify("s", conn, "x/#", 1, false)
		f.identify("s", conn, "x/door", 2, true)
		f.identify("s", conn, "x/+", 3, true)
		m := value("x/door", "open", "p")
		if f.eff = new(Effects); beside {
			m.Qos = 0
			f.propose(&shoalpb.Proposal{Live: &shoalpb.Live{Client: "s", Conn: conn, Message: m}})
		} else {
			f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}})
		}
		for replay := uint64(1); replay <= 2; replay++ {
			f.propose(&shoalpb.Proposal{Page: &shoalpb.Page{
				Client: "s", Replay: replay, Group: AllRegisters, Messages: []*shoalpb.Message{m}, ReadIndex: f.index,
			}})
		}
		if got := f.copies("s"); !slices.Equal(got, []string{"open[1]", "open[2]*", "open[3]*"}) {
			t.Errorf("beside the log: %t: %v", beside, got)
		}
	}
}

// TestCopiesInAnyOrderOfSessions: the subscribers of a filter are in another order after a restart. The state must
// be the same, also if one copy of a message pushes another out of a queue.
func TestCopiesInAnyOrderOfSessions(t *testing.T) {
	digest := func(reversed bool) string {
		f := newCopiesFixture(t)
		for _, client := range []string{"short", "long"} {
			conn := f.open(client)
			f.subscribe(client, conn, "#", uint32(boolToInt(client == "short"))) // only one queue has the first copy
			f.identify(client, conn, "a", 2, false)
			f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn}})
		}
		f.setLimits("short", &shoalpb.QueueLimits{Messages: 1})
		if reversed {
			slices.Reverse(f.m.filters.find("#").subs)
			slices.Reverse(f.m.filters.find("a").subs)
		}
		f.append("a", 1)
		if short, long := f.copies("short"), f.copies("long"); len(short) != 1 || len(long) != 1 {
			t.Fatalf("the queues have %v and %v", short, long)
		}
		return fmt.Sprintf("%x", f.m.Digest())
	}
	if digest(false) != digest(true) {
		t.Error("the state depends on the order of the subscribers")
	}
}
