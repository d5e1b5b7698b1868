package shard

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestTakenSessionsLeaveRoom: two users who take over each other's sessions get no more of a shard than two who do not, so
// a third one finds room.
func TestTakenSessionsLeaveRoom(t *testing.T) {
	config := testConfig()
	config.limits.Sessions = 1000
	config.limits.HeldBytes = 1 << 20
	f := newFixture(t, New(config))
	f.m.setFormat(logformat.FormatTaken)
	var clients []string
	for round := range 8 {
		got := untilFull(t, 2000, func(i int) *shoalpb.Answer { return f.openOf(1, fmt.Sprint(round, "-", i), 0) })
		for i := range got {
			clients = append(clients, fmt.Sprint(round, "-", i))
		}
		for _, client := range clients {
			if a := f.openOf(2, client, 0); a.Open == nil || !a.Open.Present {
				t.Fatalf("%s does not come back: %v", client, a)
			}
		}
		t.Logf("round %d: %d new sessions, %d in all", round, got, len(clients))
	}
	if a := f.openOf(3, "another", 0); a.Open == nil {
		t.Errorf("two users have %d of 1000 sessions, and a third one gets none: %v", len(clients), a)
	}
}

// TestTakenSubscriptionsLeaveRoom is the same for what sessions hold.
func TestTakenSubscriptionsLeaveRoom(t *testing.T) {
	config := testConfig()
	config.limits.HeldBytes = 1 << 20
	f := newFixture(t, New(config))
	f.m.setFormat(logformat.FormatTaken)
	for round := range 12 {
		client := fmt.Sprint("a", round)
		conn := f.openOf(1, client, 0).Open.Conn
		got := untilFull(t, 5000, func(i int) *shoalpb.Answer {
			return f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: client, Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: fmt.Sprint(round, "/", i), Qos: 1}}}})
		})
		f.openOf(2, client, 0)
		t.Logf("round %d: %d subscriptions, %d bytes are held", round, got, f.m.Stats().HeldBytes)
	}
	conn := f.openOf(3, "another", 0).Open.Conn
	if a := f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "another", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "mine", Qos: 1}}}}); a.Subscribe == nil {
		t.Errorf("two users hold %d of %d bytes, and a third one may not subscribe: %v", f.m.Stats().HeldBytes, config.limits.HeldBytes, a)
	}
}
