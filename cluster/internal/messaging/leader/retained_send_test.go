package leader

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestManyRetainedSendsBeginTogether: a durable session subscribes to many topics at once, every second of
// them with a retained message. It gets them in the order of its subscriptions, and the cluster is not
// asked for each of them whether newer ones are on their way: a wait takes 10 ms, and SUBACK comes after
// the last one.
func TestManyRetainedSendsBeginTogether(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.showRoutes()
		const topics = 200
		var subs []*shoalpb.Subscription
		var replay []uint32
		for i := range topics {
			name := fmt.Sprintf("t/%03d", topics-i)
			subs, replay = append(subs, &shoalpb.Subscription{Filter: name, Qos: 1}), append(replay, shard.AllRegisters)
			if i%2 == 0 {
				x.send("b", &shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: name, Payload: []byte("x"), Publisher: "p"}}})
			}
		}
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		before := x.settles.Load()
		x.send("a", &shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "c", Conn: conn, Subscriptions: subs, Replay: replay}})
		clustertest.Eventually(t, "all retained messages are queued", func() bool {
			over := false
			x.g.Read(func(m *Machine) { over = !m.IsSendingRetained("c") })
			return over
		})
		if n := x.queued("c"); n != topics/2 {
			t.Errorf("%d messages are queued, want %d", n, topics/2)
		}
		if n := x.settles.Load() - before; n > topics/8 {
			t.Errorf("the process was asked %d times for %d subscriptions", n, topics)
		}
	})
}

// TestRetainedSendOfLongPublishers: the identifier of a message's publisher counts for the limit of a queue. A page of
// retained messages must have room with it, or the same page is committed and refused again and again.
func TestRetainedSendOfLongPublishers(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.showRoutes()
		const count = 100
		var commands []*shoalpb.Command
		for i := range count {
			commands = append(commands, &shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{
				Topic: fmt.Sprint("t/", i), Payload: []byte("x"), Qos: 1, Publisher: strings.Repeat("p", 200),
			}}})
		}
		x.send("b", commands...)
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60, Limits: &shoalpb.QueueLimits{Bytes: 10_000}})
		x.send("a", &shoalpb.Command{Subscribe: &shoalpb.Subscribe{
			Client: "c", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "t/+", Qos: 1}}, Replay: []uint32{1},
		}})
		clustertest.Eventually(t, "retained messages are queued", func() bool { return x.queued("c") > 0 })
	})
}

// TestRetainedSendsBeginWithinTheQueue: a durable session subscribes to many topics with large retained messages, and its queue has
// room for a few of them. The others are not written to the log only to be refused, again and again while the client reads.
func TestRetainedSendsBeginWithinTheQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		pages := atomic.Int64{}
		x := newRig(t, func(_ *rig, c *Config) {
			c.Step = func(_ context.Context, what string) {
				if what == "page" {
					pages.Add(1)
				}
			}
		})
		x.showRoutes()
		const topics, room = 200, 10
		var subs []*shoalpb.Subscription
		var replay []uint32
		for i := range topics {
			name := fmt.Sprint("t/", i)
			subs, replay = append(subs, &shoalpb.Subscription{Filter: name, Qos: 1}), append(replay, shard.AllRegisters)
			x.send("b", &shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: name, Payload: make([]byte, 10_000), Publisher: "p"}}})
		}
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60, Limits: &shoalpb.QueueLimits{Bytes: room * 10_010}})
		x.send("a", &shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "c", Conn: conn, Subscriptions: subs, Replay: replay}})
		for seq := uint64(1); seq <= topics; seq++ {
			clustertest.Eventually(t, "the next one is queued", func() (some bool) {
				x.g.Read(func(m *Machine) { some = m.Stats().Enqueued >= seq })
				return some
			})
			x.send("a", &shoalpb.Command{Ack: &shoalpb.Ack{Client: "c", Conn: conn, Seqs: []uint64{seq}}})
		}
		if n := pages.Load(); n > 2*topics {
			t.Errorf("%d pages are committed for %d messages", n, topics)
		}
	})
}
