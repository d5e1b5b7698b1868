package leader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// limitsFollower puts each change of the stored limits into the shard's log, ahead of the messages that come after it.
type limitsFollower struct {
	shard *ledShard
	// committed is the directory.Users.LimitsRevision of the last complete update.
	committed atomic.Uint64
	// hasSearched: this leader has looked at all queues once. A former one may have left some with limits that are gone.
	hasSearched atomic.Bool
	mu          sync.Mutex // held during an update, for which batches wait
}

// follow updates the queues if the limits have changed. With searchesAll, it also finds those that have come during a
// change, from another shard, or from a backup.
func (f *limitsFollower) follow(ctx context.Context, searchesAll bool) {
	isDone := func(revision uint64) bool {
		return revision == f.committed.Load() && (!searchesAll || revision == 0 && f.hasSearched.Load())
	}
	if f.shard.config.StoredLimits == nil || isDone(f.shard.view.Users().LimitsRevision()) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	all, isCertain := f.shard.view.CertainUsers()
	if !isCertain || isDone(all.LimitsRevision()) { // a node that catches up would propose former limits
		return
	}
	stored := f.shard.config.StoredLimits(all)
	var queues []*shoalpb.QueueUpdate
	f.shard.replica.Read(func(m *Machine) { queues = m.OutdatedLimits(stored) })
	if all.LimitsRevision() == f.committed.Load() && all.Revision() != f.shard.view.Users().Revision() {
		return // stored may lack a new user, whose client has brought its limits already
	}
	for page := range slices.Chunk(queues, maxUpdatedQueues) {
		if f.shard.commit(ctx, &shoalpb.Proposal{LimitsUpdate: &shoalpb.LimitsUpdate{Queues: page}}) != nil { // the next call repeats it
			return
		}
	}
	f.committed.Store(all.LimitsRevision())
	f.hasSearched.Store(true)
}
