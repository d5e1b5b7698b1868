package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestSubscriptionsShareReads: subscriptions that want the same retained message at the same time do not each get a copy.
// Still none gets the result of a read that began before it asked.
func TestSubscriptionsShareReads(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := clustertest.New(t, "a")
		x.OpenDirectory(nil, nil)
		x.Create(1, "a")
		reading := task.NewSet(t.Context())
		t.Cleanup(reading.Wait)
		registers := NewRegisters(reading, x.Peers, func(context.Context, *shoalpb.SettleRequest) *shoalpb.SettleReply { return &shoalpb.SettleReply{} })
		var version, reads atomic.Int32
		registers.readLocal = func(context.Context, *shoalpb.RetainedRequest) *shoalpb.RetainedReply {
			reads.Add(1)
			m := &shoalpb.Message{Topic: "image", Payload: []byte{byte(version.Load())}}
			time.Sleep(time.Second)
			return &shoalpb.RetainedReply{Messages: []*shoalpb.Message{m}}
		}
		var subscriptions sync.WaitGroup
		subscribe := func(want byte) {
			subscriptions.Go(func() {
				page, _, _, err := registers.Page(t.Context(), "image", session.RetainedCursor{}, 0)
				if err != nil || len(page) != 1 || page[0].Payload[0] != want {
					t.Errorf("got %v, %v; want version %d", page, err, want)
				}
			})
		}
		subscribe(0)
		time.Sleep(time.Second / 2)
		version.Store(1)
		for range 50 {
			subscribe(1)
		}
		subscriptions.Wait()
		if reads.Load() != 2 || len(registers.reads.byPart) != 0 {
			t.Errorf("%d reads, of which %d are remembered", reads.Load(), len(registers.reads.byPart))
		}
	})
}
