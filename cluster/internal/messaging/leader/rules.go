package leader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// maxUpdatedQueues bounds a RulesUpdate and a LimitsUpdate.
const maxUpdatedQueues = 512

// rulesFollower puts each change of the access rules into the shard's log, ahead of the messages that come after it.
type rulesFollower struct {
	shard *ledShard
	mu    sync.Mutex // held during an update, for which batches wait
	// committed is the version of the last complete update.
	committed atomic.Uint64
}

// FollowRules must precede each batch for a shard. A change of users, rules or limits returns when all nodes know it, so the
// shard judges no later message by the former ones.
func (l *Leads) FollowRules(ctx context.Context, group uint32) {
	if lead := l.get(group); lead != nil {
		lead.rules.follow(ctx, false)
		lead.userLimits.follow(ctx, false)
	}
}

// follow updates the shard if the rules have changed. With searchesAll, it also finds the queues whose clients have come with
// other rights, or during a change.
func (r *rulesFollower) follow(ctx context.Context, searchesAll bool) {
	if !searchesAll && r.version() == r.committed.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	version := r.version() // first, so that newer rules get a version that no longer holds
	_, isCertain := r.shard.view.CertainUsers()
	if !isCertain || !searchesAll && version == r.committed.Load() { // a node that catches up would propose an old version
		return
	}
	for _, p := range r.proposals(version) {
		if r.shard.commit(ctx, p) != nil { // the next call repeats it
			return
		}
	}
	r.committed.Store(version)
}

func (r *rulesFollower) version() uint64 {
	if r.shard.config.RulesVersion == nil {
		return 0
	}
	return r.shard.config.RulesVersion()
}

func (r *rulesFollower) proposals(version uint64) (list []*shoalpb.Proposal) {
	var have uint64
	var queues []*shoalpb.QueueRules
	r.shard.replica.Read(func(m *Machine) {
		if have = m.RulesVersion(); version != 0 && r.shard.view.Features().Shortages && r.shard.config.ReceiveRules != nil {
			queues = m.OutdatedRules(version)
		}
	})
	queues = slices.DeleteFunc(queues, func(q *shoalpb.QueueRules) bool { return !r.renew(q) })
	for page := range slices.Chunk(queues, maxUpdatedQueues) {
		list = append(list, &shoalpb.Proposal{RulesUpdate: &shoalpb.RulesUpdate{Version: version, Queues: page}})
	}
	if list == nil && have != version {
		list = append(list, &shoalpb.Proposal{RulesVersion: &shoalpb.RulesStamp{Version: version}})
	}
	return list
}

// renew gives q the present rules of its client, and reports whether this node knows them.
func (r *rulesFollower) renew(q *shoalpb.QueueRules) bool {
	if q.Receiver.IsGranted {
		return true
	}
	rules, isKnown := r.shard.config.ReceiveRules(q.Client, q.Receiver)
	if hash := shoalpb.HashReceiveRules(rules); hash != q.Hash {
		q.Hash, q.Rules = hash, rules
	}
	return isKnown
}
