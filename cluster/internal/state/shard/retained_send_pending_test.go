package shard

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// pendingFixture has a session with a subscription to old/#, and a pending one to #.
func pendingFixture(t *testing.T, qos uint32) *valueFixture {
	f := &valueFixture{fixture: newFixture(t, New(testConfig())), rows: memRows{}}
	f.format, f.fixture.eff = logformat.FormatLastWord, &f.eff
	f.conn = f.open("s")
	f.subscribe("s", f.conn, "old/#", 1)
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "s", Conn: f.conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: qos}}, Replay: []uint32{AllRegisters}, Pending: true,
	}})
	f.restore()
	return f
}

func (f *valueFixture) plain(name, payload string) {
	m := value(name, payload, "p")
	m.Retain = false
	f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}})
}

// TestPendingSubscriptionGetsTheValues: what came by an earlier route does not keep the retained send from bringing a newer value. A
// subscription that is in force loses nothing meanwhile.
func TestPendingSubscriptionGetsTheValues(t *testing.T) {
	for qos := range uint32(2) {
		f := pendingFixture(t, qos)
		f.live("a", "a1", "p")
		f.plain("b", "b1")
		f.live("deleted", "d1", "p")
		f.plain("old/x", "x1")
		f.page(f.index, AllRegisters, 0, value("a", "a2", "p"), value("b", "b2", "p"))
		f.expect("x1 a2* b2*")
	}
}

// TestPendingSubscriptionReadsAgain: the page may be older than a message that the subscription did not get.
func TestPendingSubscriptionReadsAgain(t *testing.T) {
	f := pendingFixture(t, 1)
	asked := f.index
	f.live("a", "a2", "p")
	f.page(asked, AllRegisters, 0, value("a", "a1", "p"))
	f.propose(&shoalpb.Proposal{Page: &shoalpb.Page{
		Client: "s", Replay: 1, Group: OwedTopics, ReadIndex: f.index, Topics: []string{"a"}, Messages: []*shoalpb.Message{value("a", "a2", "p")},
	}})
	f.expect("a2*")
}

// TestPendingEnds: each way to a SUBACK lets the subscription match, and so does a page that leaves the retained send running.
func TestPendingEnds(t *testing.T) {
	for name, end := range map[string]func(*valueFixture){
		"command": func(f *valueFixture) {
			f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "s", Conn: f.conn, Activate: true}})
		},
		"page": func(f *valueFixture) { f.page(f.index, AllRegisters, AllRegisters) },
		"next connection": func(f *valueFixture) {
			f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "s", Conn: f.conn, Drained: true}})
			f.conn = f.open("s")
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := pendingFixture(t, 1)
			f.plain("a", "early")
			end(f)
			f.restore()
			f.plain("a", "late")
			f.expect("late")
		})
	}
}
