package leader

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestFloodIntoOwnFeed: a node has both the publisher and the subscriber. It must go on taking its feed while
// the leader keeps its request waiting, or each waits for the other, and messages are dropped.
func TestFloodIntoOwnFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := newTestFeeds(t)
		s := newNodeFeed()
		l.add(s)
		ask(l, s, "c")
		s.dirty = nil // there is no shard to read from
		ctx, cancel := context.WithTimeout(t.Context(), congestedTime/2)
		defer cancel()
		const count = 4 * VolatileBytes / portionBytes
		node := &flooder{localFeed: localFeed{feeds: l, feed: s}, unsent: count}
		streamloop.Run(ctx, node, peers.ToFeed)
		if dropped := clustertest.Counted(t, l.shard.config.Dropped, "feed_full"); node.got != count || dropped > 0 {
			t.Errorf("of %d messages %d have arrived, and %d are dropped", count, node.got, dropped)
		}
	})
}

// flooder is a node and its pipe. Each request is one portion for the client c.
type flooder struct {
	localFeed
	unsent, got int
}

func (f *flooder) Send(*shoalpb.FeedRequest) error {
	f.feeds.awaitRoom()
	f.feeds.deliver([]shard.Volatile{{Client: "c", Conn: 1, Message: &shoalpb.Message{Payload: make([]byte, portionBytes)}}})
	return nil
}

func (f *flooder) Dial(ctx context.Context) (FeedPipe, error) {
	f.ctx = ctx
	return f, nil
}

func (f *flooder) Next() (*shoalpb.FeedRequest, bool) {
	f.unsent--
	return nil, f.unsent >= 0
}

func (f *flooder) Take(w FeedWord) error {
	f.got += len(w.Sessions)
	return nil
}

func (*flooder) Wait(ctx context.Context) bool { return ctx.Err() == nil }
func (*flooder) Begin()                        {}
func (*flooder) Wake() <-chan struct{}         { return nil }
func (*flooder) Owed() bool                    { return false }
func (*flooder) Tick()                         {}
func (*flooder) Left(error) time.Duration      { return 0 }
