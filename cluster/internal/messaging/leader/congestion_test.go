package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestCongestedFeed: QoS 0 messages wait for a node that takes them slowly, and none is dropped. For a node that hangs they
// wait once.
func TestCongestedFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := newTestFeeds(t)
		s := newNodeFeed()
		l.add(s)
		ask(l, s, "c")
		s.dirty = nil // there is no shard to read from
		const count = 4 * VolatileBytes / portionBytes
		flood := func() {
			for range count {
				l.awaitRoom()
				l.deliver([]shard.Volatile{{Client: "c", Conn: 1, Message: &shoalpb.Message{Payload: make([]byte, portionBytes)}}})
			}
		}
		go flood()
		for got := 0; got < count; {
			time.Sleep(congestedTime / 4)
			if got += len(l.readPage(s).Sessions); clustertest.Counted(t, l.shard.config.Dropped, "feed_full") > 0 {
				t.Fatalf("messages are dropped after %d", got)
			}
		}

		began := time.Now()
		flood()
		if took := time.Since(began); took > congestedTime || clustertest.Counted(t, l.shard.config.Dropped, "feed_full") == 0 {
			t.Errorf("the flood took %v beside a node that hangs", took)
		}
	})
}

// TestFloodLeavesRoomForEntries: QoS 0 messages go first, so no more are taken while they keep a session's entries waiting.
func TestFloodLeavesRoomForEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := newTestFeeds(t)
		s := newNodeFeed()
		l.add(s)
		ask(l, s, "c")
		large := shard.Volatile{Client: "c", Conn: 1, Message: &shoalpb.Message{Payload: make([]byte, feedReplyBytes)}}
		l.deliver([]shard.Volatile{large, large})
		if l.readPage(s); !l.isCongested() {
			t.Error("more QoS 0 messages are taken while entries wait")
		}
		s.dirty = nil
		if l.readPage(s); l.isCongested() {
			t.Error("QoS 0 messages wait although no entry does")
		}
	})
}

// TestSpreadInPortions: the leader looks for room again before a request's deliveries can fill a feed.
func TestSpreadInPortions(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.showRoutes()
		for _, client := range []string{"c", "d"} {
			x.subscribe("a", client, x.open("a", &shoalpb.Open{Client: client, ExpiryS: 60}), "t")
		}
		m := &shoalpb.Message{Topic: "t", Payload: make([]byte, portionBytes/4)}
		if next := x.leads.serving(1).feeds.fanOutFrom(1, []*shoalpb.Message{m, m, m, m, m}, new(routing.PicksOf)); next != 3 {
			t.Errorf("the portion ends before message %d, want 3", next)
		}
	})
}
