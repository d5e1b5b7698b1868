package leader

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// skipConfirmTime is how long a leader tries to confirm its lead before it commits a batch after all.
const skipConfirmTime = 100 * time.Millisecond

var _ raftgroup.Skipper = (*Machine)(nil)

// Skips implements raftgroup.Skipper. Retained messages take the log to reach connected clients for sure, and the
// publisher's node does not know who is connected. So subscribers that are offline would cost a write for each.
func (m *Machine) Skips(ctx context.Context, batch []byte) (skips bool) {
	lead, b := m.lead(), &shoalpb.Batch{}
	if lead == nil || b.UnmarshalVT(batch) != nil {
		return false
	}
	// Unless this node still leads, a client may have connected without its knowledge.
	ctx, cancel := context.WithTimeout(ctx, skipConfirmTime)
	defer cancel()
	if lead.shard.replica.ConfirmLately(ctx, lead.shard.term) != nil {
		return false
	}
	lead.shard.replica.Read(func(m *Machine) { skips = m.ReachesNobody(b) })
	return skips
}
