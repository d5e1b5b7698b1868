package leader

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// sized has one message for each filter, in the first shard.
type sized struct {
	bytes int
	reads atomic.Int32
}

func (s *sized) AcceptRetained(_ context.Context, r *shoalpb.RetainedRequest) *shoalpb.RetainedReply {
	s.reads.Add(1)
	return &shoalpb.RetainedReply{Messages: []*shoalpb.Message{{Topic: r.Filter, Payload: make([]byte, s.bytes)}}}
}

// TestFirstPages: all filters share one wait for the cluster before their pages are read, and one after. Of large
// messages only a few are read.
func TestFirstPages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := clustertest.New(t, "a")
		x.OpenDirectory(nil, nil)
		x.Create(1, "a")
		reading := task.NewSet(t.Context())
		t.Cleanup(reading.Wait)
		filters := make([]string, 500)
		for i := range filters {
			filters[i] = fmt.Sprint("t/", i)
		}
		for bytes, want := range map[int]int{100: len(filters), firstPagesBytes / 20: 20, 2 * firstPagesBytes: 1} {
			s := &sized{bytes: bytes}
			var waits []int32 // how many reads came before each
			registers := NewRegisters(reading, x.Peers, func(_ context.Context, r *shoalpb.SettleRequest) *shoalpb.SettleReply {
				if r.Group == 1 {
					waits = append(waits, s.reads.Load())
				}
				return &shoalpb.SettleReply{}
			})
			registers.readLocal = s.AcceptRetained
			pages, err := registers.FirstPages(t.Context(), filters)
			if err != nil || len(pages) != want {
				t.Fatalf("%d bytes: %d pages, want %d: %v", bytes, len(pages), want, err)
			}
			for i, p := range pages {
				if len(p.Messages) != 1 || p.Messages[0].Topic != filters[i] || !p.Next.Done {
					t.Fatalf("%d bytes: page %d has %d messages and the cursor %+v", bytes, i, len(p.Messages), p.Next)
				}
			}
			reads := s.reads.Load()
			if len(waits) != 2 || waits[0] != 0 || waits[1] != reads || int(reads) > max(want+1, firstPagesStep) || len(registers.extraPages) > 0 {
				t.Errorf("%d bytes: %d reads, and waits after %v of them", bytes, reads, waits)
			}
		}
	})
}
