package shard

import (
	"slices"
	"strings"
	"testing"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestManyMatchesOfOneSession: a client subscribes to thousands of filters that match the same topic, each
// with an identifier. It gets all identifiers with each message, in order. But it must not keep the shard
// busy, and its queue must not take more memory than its limit allows.
func TestManyMatchesOfOneSession(t *testing.T) {
	const levels, messages = 12, 100
	f := newFixture(t, New(testConfig()))
	f.format = logformat.FirstFormat // now a session gets fewer, but it may still have them
	conn := f.open("s")
	c := &shoalpb.Subscribe{Client: "s", Conn: conn}
	for n := range 1 << levels {
		parts := slices.Repeat([]string{"a"}, levels)
		for i := range parts {
			if n>>i&1 == 1 {
				parts[i] = "+"
			}
		}
		c.Subscriptions = append(c.Subscriptions, &shoalpb.Subscription{Filter: strings.Join(parts, "/"), Qos: 1, Identifier: uint32(n + 1)})
	}
	f.do(&shoalpb.Command{Subscribe: c})
	f.format = 0
	f.setLimits("s", &shoalpb.QueueLimits{Bytes: 1 << 20})
	publish := func(n int) { f.append(strings.Repeat("a/", levels-1)+"a", n) }
	took := fastest(messages/2, publish) // later ones find the queue full
	for n := range messages / 2 {
		publish(messages/2 + n)
	}
	if n := inMessages(t, took); n > 4000 { // usually 400
		t.Errorf("a message takes as long as %d plain ones", n)
	}
	f.m.Entries("s", conn, 0, 1, 0, func(d mqtt.Delivery, _ Stored) bool {
		if ids := d.Identifiers; len(ids) != 1<<levels || !slices.IsSorted(ids) || ids[0] != 1 {
			t.Errorf("the message comes with %d identifiers", len(ids))
		}
		return true
	})
	if queued := f.m.Stats().Queued; queued == 0 || queued > (1<<20)/(4<<levels)+1 {
		t.Errorf("%d messages are queued", queued)
	}
}
