package shard

import (
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestDeletedSessionIsNoClient: an operator deletes the session of a client that is away (link.Links.EndSession). Nobody
// may be told that the client has connected.
func TestDeletedSessionIsNoClient(t *testing.T) {
	c := testConfig()
	c.limits = Limits{Presence: true}
	f := newFixture(t, New(c))
	a := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", ExpiryS: 60, Window: 1, Payer: 7, Ask: true}})
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "c", Conn: a.Open.Conn, Drained: true}})
	before := f.m.presence.Len()
	a = f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", CleanStart: true, Window: 1, Ask: true, Seen: f.index}})
	f.do(&shoalpb.Command{Confirm: &shoalpb.Confirm{Client: "c", Conn: a.Open.Conn}})
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "c", Conn: a.Open.Conn, Drained: true}})
	if _, list := f.m.Statuses(10); len(list) != before {
		t.Errorf("subscribers are told %v", list[before:])
	}
}
