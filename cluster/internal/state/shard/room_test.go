package shard

import (
	"fmt"
	"slices"
	"testing"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// limitedTo returns a shard whose part of the limit for all queues is queued.
func limitedTo(t *testing.T, queued uint64) *fixture {
	config := testConfig()
	config.limits.Queued, config.limits.QueueMessages, config.limits.QueueBytes = queued, backlog.MaxLimit, backlog.MaxLimit
	return newFixture(t, New(config))
}

// away makes a session whose client has gone, and which subscribes to filter.
func (f *fixture) away(payer uint64, client, filter string, l *shoalpb.QueueLimits) {
	conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: 60, Window: 32, Payer: payer, Limits: l}}).Open.Conn
	f.subscribe(client, conn, filter, 1)
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
}

func (f *fixture) appendMany(topic string, n int) {
	for i := range n {
		f.append(topic, i)
	}
}

func (f *fixture) budget(queued, reclaim uint64) {
	f.propose(&shoalpb.Proposal{Budget: &shoalpb.Budget{Queued: queued, Reclaim: reclaim}})
}

// expectQueue expects that a client has so many entries, and has lost so many.
func (f *fixture) expectQueue(client string, queued int, lost uint64) {
	f.t.Helper()
	if s := f.m.sessions.byClient[client]; s.queue.Len() != queued || dropped(s) != lost {
		f.t.Errorf("%s has %d messages and has lost %d, want %d and %d", client, s.queue.Len(), dropped(s), queued, lost)
	}
	st := f.m.Stats()
	if err := st.Account(); err != nil {
		f.t.Error(err)
	}
}

// TestTenMinutesAway: with the limit of a node with 1 GiB, one application is away for 1.2 million messages of 1 kB.
// 10,000 other sessions of its user fill their rooms, a sixth of them in its shard. Nobody loses anything.
//
//test:long
func TestTenMinutesAway(t *testing.T) {
	skiptest.Slow(t)
	const total, shards, devices, messages = 768 << 20 / 512, 6, 10_000, 1_200_000
	f := limitedTo(t, total/shards)
	f.away(1, "application", "data", nil)
	for i := range devices / shards {
		f.away(1, fmt.Sprint("device", i), "commands", nil)
	}
	room := min(total/shards/6/(devices/shards+1), backlog.MaxGuaranteedRoom) // what each queue is guaranteed
	f.budget(uint64(total-devices*room*(shards-1)/shards), 0)
	m := &shoalpb.Message{Topic: "data", Payload: make([]byte, 1000), Qos: 1}
	for range messages {
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}})
	}
	f.appendMany("commands", room)
	f.expectQueue("application", messages, 0)
	f.expectQueue("device0", 26, 0)
}

// TestLongestQueuePays: at the limit short queues grow at the cost of the longest, which keeps its newest messages,
// until they are equal.
func TestLongestQueuePays(t *testing.T) {
	f := limitedTo(t, 1000)
	f.away(1, "long", "long", nil)
	f.away(1, "short", "short", nil)
	f.appendMany("long", 2000)
	f.expectQueue("long", 938, 1062)
	f.eff = &Effects{}
	f.appendMany("short", 300)
	f.expectQueue("short", 300, 0)
	f.expectQueue("long", 642, 1358)
	if _, r := f.m.sessions.byClient["long"].queue.Next(0, false); string(r.Body.Message.Payload) != "1358" {
		t.Errorf("the oldest message is %s", r.Body.Message.Payload)
	}
	if len(f.eff.Lost) != 296 || slices.ContainsFunc(f.eff.Lost, func(x Lost) bool { return x.Client != "long" || x.Limit != shoalpb.LimitTotal }) {
		t.Errorf("the leader is told of %d losses, the first %+v", len(f.eff.Lost), f.eff.Lost[0])
	}
	f.appendMany("short", 700)
	f.expectQueue("long", 471, 1529)
	f.expectQueue("short", 471, 529)
}

// TestRoomsAreWithinTheLimit: sessions come to a full shard, one after the other, and get more than their rooms. Rooms
// shrink, and the longest queues pay for them.
func TestRoomsAreWithinTheLimit(t *testing.T) {
	const limit = 6000
	f := limitedTo(t, limit)
	f.away(1, "long", "long", nil)
	f.appendMany("long", limit)
	for i := range 150 {
		client := fmt.Sprint("new", i)
		f.away(uint64(1+i%3), client, client, nil)
		f.appendMany(client, backlog.MaxGuaranteedRoom)
	}
	for client, s := range f.m.sessions.byClient {
		if s.queue.Len() < backlog.MinGuaranteedTotal/151 {
			t.Errorf("%s has %d messages, less than its room", client, s.queue.Len())
		}
	}
	if n := f.m.Stats().Queued; n > limit+151/backlog.SessionsPerDebtEntry {
		t.Errorf("%d messages wait, and the limit is %d", n, limit)
	}
}

// TestManyQueuesOfOneUserPay: a user cannot push out another user's queue with many shorter ones.
func TestManyQueuesOfOneUserPay(t *testing.T) {
	f := limitedTo(t, 10_000)
	f.away(1, "application", "data", nil)
	f.appendMany("data", 3000)
	for i := range 20 {
		f.away(2, fmt.Sprint("many", i), "flood", nil)
	}
	f.appendMany("flood", 1000)
	f.expectQueue("application", 3000, 0)
	if n := f.m.Stats().Queued; n < 9000 || n > 10_000 {
		t.Errorf("%d messages wait, and the limit is 10000", n)
	}
}

// TestLowerLimitDeletesNothing: a shard has more than a new limit allows. What it has stored stays, and empty queues
// take messages into their rooms, with every policy.
//
//test:short
func TestLowerLimitDeletesNothing(t *testing.T) {
	for policy := range shoalpb.QueuePolicy_name {
		l := &shoalpb.QueueLimits{Policy: shoalpb.QueuePolicy(policy)}
		f := limitedTo(t, 10_000)
		f.away(1, "long", "long", l)
		f.away(1, "empty", "empty", l)
		f.appendMany("long", 2000)
		f.propose(Limits{Queued: 200}.Proposal())
		f.budget(1200, 0)
		f.appendMany("empty", backlog.MaxGuaranteedRoom)
		f.expectQueue("long", 2000, 0)
		f.expectQueue("empty", backlog.MaxGuaranteedRoom, 0)
		if f.appendMany("long", 10); l.Policy == policyBlock || l.Policy == shoalpb.QueuePolicy_QUEUE_POLICY_AUTO { // they were in transit
			f.expectQueue("long", 2010, 0)
			continue
		}
		f.expectQueue("long", 2000, 10)
		if f.append("empty", 0); f.m.handle(f.m.sessions.byClient["long"]).DropsOldest() {
			f.expectQueue("long", 1999, 11)
			f.expectQueue("empty", backlog.MaxGuaranteedRoom+1, 0)
		} else {
			f.expectQueue("long", 2000, 10)
			f.expectQueue("empty", backlog.MaxGuaranteedRoom, 1)
		}
	}
}

// TestReclaim: a shard gives back what other shards have grown by, as far as it is above its budget. It keeps its
// budget over a restart. Entries of older formats know no budget.
func TestReclaim(t *testing.T) {
	f := limitedTo(t, 400)
	f.away(1, "long", "long", nil)
	f.budget(2400, 0)
	rows := memRows{}
	save(t, f.m, rows)
	f = newFixture(t, load(t, f.m.cfg, rows))
	f.appendMany("long", 2000)
	f.budget(2300, 100)
	f.expectQueue("long", 2000, 0)
	f.budget(1600, 200)
	f.expectQueue("long", 1800, 200)
	f.budget(1600, 1000)
	f.expectQueue("long", 1500, 500)

	f = limitedTo(t, 420)
	f.format = logformat.FormatTaken
	f.away(1, "long", "long", nil)
	f.budget(2400, 0)
	f.appendMany("long", 500)
	f.expectQueue("long", 320, 180)
}

// TestLossNamesItsLimit: the leader learns which limit has cost a message.
func TestLossNamesItsLimit(t *testing.T) {
	for want, l := range map[shoalpb.Limit]*shoalpb.QueueLimits{shoalpb.LimitMessages: {Messages: 3}, shoalpb.LimitBytes: {Bytes: 10}, shoalpb.LimitTotal: {}} {
		for _, l.Policy = range []shoalpb.QueuePolicy{shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT, shoalpb.QueuePolicy_QUEUE_POLICY_REJECT} {
			f := limitedTo(t, 20)
			f.away(1, "c", "t", l)
			f.eff = &Effects{}
			f.appendMany("t", 30)
			if len(f.eff.Lost) == 0 || slices.ContainsFunc(f.eff.Lost, func(x Lost) bool { return x.Limit != want }) {
				t.Errorf("%v: lost %+v, want by %s", l, f.eff.Lost, want)
			}
		}
	}
}

// TestLargeWindowIsBounded: what may have been sent is never dropped. So a client that acknowledges nothing holds a
// bounded part of a queue without limits, and little of a shard that is full.
func TestLargeWindowIsBounded(t *testing.T) {
	sent := func(f *fixture, messages, size int) (entries, bytes int) {
		conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "wide", ExpiryS: 60, Window: 65535, Payer: 2}}).Open.Conn
		f.subscribe("wide", conn, "wide", 1)
		m := &shoalpb.Message{Topic: "wide", Payload: make([]byte, size), Qos: 1}
		for range messages {
			f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}})
		}
		f.m.Entries("wide", conn, 0, messages, 0, func(d mqtt.Delivery, _ Stored) bool {
			entries, bytes = entries+1, bytes+body.ContentBytes(d.Message)
			return true
		})
		return entries, bytes
	}
	if _, bytes := sent(limitedTo(t, 1<<20), 3000, 64<<10-4); bytes != 128<<20 {
		t.Errorf("%d bytes may be sent", bytes)
	}
	f := limitedTo(t, 8000)
	f.away(1, "long", "long", nil)
	f.appendMany("long", 7500)
	if entries, _ := sent(f, 3000, 1); entries != queue.MaxSendable {
		t.Errorf("%d messages of a full shard may be sent", entries)
	}
}

// TestReservedRoom: a queue fills its reserved room in a full shard at the cost of another one, although it becomes the
// longest, and keeps it while the other one grows. Beyond that room it pays like any queue.
func TestReservedRoom(t *testing.T) {
	f := limitedTo(t, 10_000)
	f.away(1, "application", "data", &shoalpb.QueueLimits{Reserved: 8000})
	f.away(2, "other", "noise", nil)
	f.appendMany("noise", 12_000)
	f.appendMany("data", 8000)
	f.appendMany("noise", 12_000)
	f.expectQueue("application", 8000, 0)
	if other := f.m.sessions.byClient["other"].queue.Len(); other > 2000 {
		t.Errorf("the other queue has %d messages, which exceeds the limit for all", other)
	}
	f.appendMany("data", 5000)
	if s := f.m.sessions.byClient["application"]; s.queue.Len() < 8000 || s.queue.Len() > 9000 {
		t.Errorf("the queue has %d messages, want its room and half of what is left at most", s.queue.Len())
	}
}
