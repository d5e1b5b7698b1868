package shard

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// establishedFixture has a session with a subscription to #, and the retained send for a SUBSCRIBE of sub.
func establishedFixture(t *testing.T, sub *shoalpb.Subscription) *valueFixture {
	f := &valueFixture{fixture: newFixture(t, New(testConfig())), rows: memRows{}}
	f.format, f.fixture.eff = logformat.FormatRoom, &f.eff
	f.conn = f.open("s")
	f.subscribe("s", f.conn, "#", 1)
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "s", Conn: f.conn, Subscriptions: []*shoalpb.Subscription{sub}, Replay: []uint32{AllRegisters}}})
	return f
}

// TestLiveStaysLive: a subscription that exists already gets each live message with RETAIN 0, and each topic once with
// RETAIN 1 (*), unless it has Retain As Published.
func TestLiveStaysLive(t *testing.T) {
	for sub, want := range map[*shoalpb.Subscription]string{
		{Filter: "#", Qos: 1}:                          "a1 a1* a2 b0*",
		{Filter: "+", Qos: 1}:                          "a1 a1* a2 b0*", // the copy is for # too
		{Filter: "#", Qos: 1, RetainAsPublished: true}: "a1* a2* b0*",
	} {
		f := establishedFixture(t, sub)
		f.restore()
		asked := f.index
		f.live("a", "a1", "p")
		f.live("a", "a2", "p")
		f.page(asked, AllRegisters, 0, value("a", "a0", "p"), value("b", "b0", "p"))
		f.expect(want)
	}
}

// TestLiveAddsNoValuesToABacklog: while the client is away, only pages bring values. One that may be older than a live
// message is left out, and the next live message of its topic stands in.
func TestLiveAddsNoValuesToABacklog(t *testing.T) {
	f := newValueFixture(t, 1) // its subscription is new until the connection ends
	f.format = logformat.FormatRoom
	f.page(f.index, AllRegisters, AllRegisters)
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "s", Conn: f.conn, Drained: true}})
	f.live("a", "a1", "p")
	asked := f.index
	f.live("b", "b1", "p")
	f.restore()
	f.page(asked, AllRegisters, 0, value("a", "a1", "p"), value("b", "b0", "p"))
	f.live("b", "b2", "p")
	f.live("b", "b3", "p")
	f.page(f.index, OwedTopics, 0)
	f.conn = f.open("s")
	if f.expect("a1 b1 a1* b2 b2* b3"); f.m.Stats().RetainedSends != 0 {
		t.Error("the replay goes on")
	}
}
