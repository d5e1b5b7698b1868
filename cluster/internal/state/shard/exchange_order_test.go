package shard

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestNewConnectionWaitsForOutbox: a client's QoS 2 messages are in the outbox when it connects again. The new connection
// waits if it could overtake them, and is told when the last target has answered.
func TestNewConnectionWaitsForOutbox(t *testing.T) {
	for _, tc := range []struct {
		name                 string
		format               uint32
		retain, clean, ended bool
		waits                bool
	}{
		{name: "resumed"},
		{name: "resumed, retained", retain: true, waits: true},
		{name: "Clean Start", clean: true, waits: true},
		{name: "the session has ended", ended: true, waits: true},
		{name: "older nodes run", format: logformat.FormatTaken, retain: true, clean: true},
	} {
		f := newFixture(t, New(testConfig()))
		f.format, f.eff = tc.format, &Effects{}
		conn, other := f.open("c"), &shoalpb.Target{Group: 2}
		for id := range uint32(2) {
			r := &shoalpb.Received{Client: "c", Conn: conn, Id: id + 1, Message: &shoalpb.Message{Topic: "t", Qos: 2, Retain: tc.retain}}
			if tc.retain {
				r.Retain = other.Group
			} else {
				r.Targets = []*shoalpb.Target{other}
			}
			f.do(&shoalpb.Command{Received: r})
		}
		end := &shoalpb.Close{Client: "c", Conn: conn, Drained: true}
		if tc.ended {
			end.ExpiryS = new(uint32)
		}
		f.do(&shoalpb.Command{Close: end})
		a := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", CleanStart: tc.clean, Ask: true, Seen: f.index}}).Open
		if waits := len(a.Former) > 0; waits != tc.waits {
			t.Errorf("%s: the connection is told to wait for %v", tc.name, a.Former)
		}
		if a.Bid {
			f.do(&shoalpb.Command{Confirm: &shoalpb.Confirm{Client: "c", Conn: a.Conn}})
		}
		for n := range uint64(2) {
			if others, _, _ := f.m.Others("c", a.Conn); len(others) > 0 != tc.waits {
				t.Errorf("%s: after %d answers it waits for %v", tc.name, n, others)
			}
			f.eff.Reset()
			f.propose(&shoalpb.Proposal{OutboxAnswered: &shoalpb.OutboxAnswered{Target: other, UpTo: n + 1}})
		}
		if others, _, _ := f.m.Others("c", a.Conn); len(others) > 0 || tc.waits && !slices.Contains(f.eff.OwnersChanged, "c") {
			t.Errorf("%s: at the end it waits for %v; told are %v", tc.name, others, f.eff.OwnersChanged)
		}
	}
}
