package shard

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRelieved: the leader looks for other members only for those Shared Subscriptions of which a session that is away
// may have messages.
func TestRelieved(t *testing.T) {
	const one, two = "$share/g/one", "$share/g/two"
	f := newFixture(t, New(testConfig()))
	f.m.setFormat(logformat.LastFormat)
	conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "s", ExpiryS: 60}}).Open.Conn
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "s", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: one, Qos: 1}, {Filter: two, Qos: 1}},
	}})
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "s", Conn: conn, Drained: true}})
	publish := func(share string) {
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: share[9:], Qos: 1}, Picks: []*shoalpb.Pick{{Share: share}}}})
	}
	relieve := func(share string) {
		f.propose(&shoalpb.Proposal{Relieve: &shoalpb.Relieve{Client: "s", Share: share, Limit: 10}})
	}
	expect := func(step string, want ...string) {
		t.Helper()
		var got []string
		f.m.Stranded(func(_, share string) bool {
			got = append(got, share)
			return true
		})
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%s: stranded are %q, want %q", step, got, want)
		}
	}
	publish(one)
	publish(two)
	expect("both have a message", one, two)
	relieve(one)
	expect("one has none left", two)
	publish(two)
	expect("another one of the other", two)
	publish(one)
	expect("a new one", one, two)
	relieve(two)
	relieve(one)
	expect("none is left")
}
