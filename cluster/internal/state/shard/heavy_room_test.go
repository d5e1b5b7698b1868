package shard

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestHeavyDropsNothingInVain: the user has no room left. Its client went away with messages in flight, which cannot
// be dropped, and a few small ones that can. A message with many Subscription Identifiers counts for more than these,
// so it finds no room. Then the small ones must stay.
func TestHeavyDropsNothingInVain(t *testing.T) {
	config := testConfig()
	config.limits.Queued = 400
	f := newFixture(t, New(config))
	f.format = logformat.FormatTaken
	conn := f.openOf(1, "a", 0).Open.Conn
	for i := range 256 {
		filter := strings.Split("a/b/c/d/e/f/g/h", "/")
		for l := range filter {
			if i>>l&1 != 0 {
				filter[l] = "+"
			}
		}
		f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn,
			Subscriptions: []*shoalpb.Subscription{{Filter: strings.Join(filter, "/"), Qos: 1, Identifier: uint32(i + 1)}}}})
	}
	f.subscribe("a", conn, "plain", 1)
	for i := range 4 {
		f.append("a/b/c/d/e/f/g/h", i) // in flight
	}
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "a", Conn: conn, Drained: true}})
	s := f.m.sessions.byClient["a"]
	if sent := s.queue.Sent(); sent != 4 {
		t.Fatalf("%d messages are in flight", sent)
	}
	for i := range 5 {
		f.append("plain", i)
	}
	f.propose(Limits{Queued: 40}.Proposal()) // an operator has lowered it
	before := s.queue.Len()
	if f.append("a/b/c/d/e/f/g/h", 9); s.queue.Len() != before {
		t.Errorf("%d of %d messages are left, %s", s.queue.Len(), before, fmt.Sprint(f.m.Stats().DroppedOldest, " were dropped"))
	}
}
