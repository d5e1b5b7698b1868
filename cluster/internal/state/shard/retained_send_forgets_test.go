package shard

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRetainedSendAfterPushedOut: a client is away during its retained send. A live retained message got into its
// queue, and was pushed out by newer ones. The retained send must bring it, or the client never gets the value
// of that topic.
func TestRetainedSendAfterPushedOut(t *testing.T) {
	f := newValueFixture(t, 1)
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "s", Conn: f.conn, Drained: true}})
	f.setLimits("s", &shoalpb.QueueLimits{Messages: 1, Bytes: 1 << 20}) // drop-oldest, the default
	f.live("a", "a1", "p")
	f.live("b", "b1", "p") // pushes out a1
	f.conn = f.open("s")
	f.expect("b1*")
	f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "s", Conn: f.conn, Seqs: []uint64{1, 2}}})
	f.page(f.index, 1, 0, value("a", "a1", "p"))
	f.expect("a1*")
}

// TestRetainedSendKnowsBusyTopics: a topic that has just got a new message is not forgotten, however old the
// first one is. Otherwise a page that was read before brings the older message after the newer one.
func TestRetainedSendKnowsBusyTopics(t *testing.T) {
	if testing.Short() {
		t.Skip("takes very many steps")
	}
	f := newValueFixture(t, 1)
	f.setLimits("s", &shoalpb.QueueLimits{Messages: 1, Bytes: 1 << 20})
	publish := func(name, payload string) {
		f.live(name, payload, "p")
		f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "s", Conn: f.conn, Seqs: []uint64{f.m.sessions.byClient["s"].queue.SentHi()}}})
	}
	publish("a", "a1")
	for n := range 1<<16 - 1 {
		publish(fmt.Sprint("z", n), "x")
	}
	read := f.index // the leader reads the page, with a1
	publish("a", "a2")
	publish("z", "x")
	f.page(read, 1, 1, value("a", "a1", "p"))
	f.expect("")
	f.page(f.index, 1, 0, value("z1", "x", "p")) // z1 is forgotten, so it may come again
	f.expect("x*")
}

// TestRetainedSendOfManyPublishers: each run of mosquitto_pub has another Client Identifier. A retained send that waits
// for its client must not remember them all.
func TestRetainedSendOfManyPublishers(t *testing.T) {
	if testing.Short() {
		t.Skip("takes very many steps")
	}
	f := newValueFixture(t, 1)
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "s", Conn: f.conn, Drained: true}})
	f.setLimits("s", &shoalpb.QueueLimits{Messages: 1, Bytes: 1 << 20})
	for n := range 100_000 {
		f.live("a", "x", fmt.Sprintf("mosq-%018d", n))
	}
	if row := f.m.sessions.byClient["s"].Row(statefile.Encoder{Use: func(*body.Body) {}, UserOf: f.m.quotas.UserOf}); len(row) > 1<<20 {
		t.Errorf("the session's row has %d bytes", len(row))
	}
}

// TestManyRetainedSendsOfOneSession: what the retained sends of a session remember is bounded together. A client may
// subscribe to thousands of filters that match the same topics.
func TestManyRetainedSendsOfOneSession(t *testing.T) {
	if testing.Short() {
		t.Skip("takes very many steps")
	}
	const levels = 8
	f := newFixture(t, New(testConfig()))
	c := &shoalpb.Subscribe{Client: "s", Conn: f.open("s")}
	for n := range 1 << levels {
		parts := slices.Repeat([]string{"a"}, levels)
		for i := range parts {
			if n>>i&1 == 1 {
				parts[i] = "+"
			}
		}
		c.Subscriptions = append(c.Subscriptions, &shoalpb.Subscription{Filter: strings.Join(parts, "/") + "/#", Qos: 1})
		c.Replay = append(c.Replay, AllRegisters)
	}
	f.do(&shoalpb.Command{Subscribe: c})
	for n := range 2000 {
		m := value(strings.Repeat("a/", levels)+strings.Repeat("x", 100)+strconv.Itoa(n), "x", "p")
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}})
	}
	if row := f.m.sessions.byClient["s"].Row(statefile.Encoder{Use: func(*body.Body) {}, UserOf: f.m.quotas.UserOf}); len(row) > 2<<20 {
		t.Errorf("the session's row has %d bytes", len(row))
	}
}
