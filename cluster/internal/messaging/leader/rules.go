package leader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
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
	// loads counts the restores that have ended, and followedLoads those before that update.
	loads, followedLoads atomic.Uint64
	// sources are those of that update. mu guards them.
	sources ruleSources
}

// FollowRules must precede each batch for a shard. A change of users, rules or limits returns when all nodes know it, so the
// shard judges no later message by the former ones.
func (l *Leads) FollowRules(ctx context.Context, group uint32) {
	if lead := l.get(group); lead != nil {
		lead.rules.follow(ctx, false)
		lead.userLimits.follow(ctx, false)
	}
}

// runFollow gives barred members their rights back at once. Their shard may get no batch, because its routes keep messages away.
func (r *rulesFollower) runFollow(ctx context.Context) {
	for ctx.Err() == nil {
		changed, hasBarred := r.shard.view.UsersChanged.Next(), false
		if r.shard.replica.Read(func(m *Machine) { hasBarred = m.Shares().HasBarred() }); hasBarred {
			r.follow(ctx, false)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// follow updates the shard if the rules have changed. With searchesAll, it also finds the queues whose clients have come with
// other rights, or during a change.
func (r *rulesFollower) follow(ctx context.Context, searchesAll bool) {
	if !searchesAll && r.hasFollowed(r.version()) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	version := r.version() // first, so that newer rules get a version that no longer holds
	users, isCertain := r.shard.view.CertainUsers()
	if !isCertain || !searchesAll && r.hasFollowed(version) { // a node that catches up would propose an old version
		return
	}
	now := ruleSources{users: users}
	if r.shard.config.RuleFilesVersion != nil {
		now.files = r.shard.config.RuleFilesVersion()
	}
	loads := r.loads.Load()
	for _, p := range r.proposals(version, now, loads != r.followedLoads.Load()) {
		if r.shard.commit(ctx, p) != nil { // the next call repeats it
			return
		}
	}
	r.sources = now
	r.committed.Store(version)
	r.followedLoads.Store(loads)
}

func (r *rulesFollower) hasFollowed(version uint64) bool {
	return version == r.committed.Load() && r.loads.Load() == r.followedLoads.Load()
}

func (r *rulesFollower) version() uint64 {
	if r.shard.config.RulesVersion == nil {
		return 0
	}
	return r.shard.config.RulesVersion()
}

// proposals brings the shard to a version of the rules, which is that of now or an older one. After a restore, the rights of
// all clients may have changed.
func (r *rulesFollower) proposals(version uint64, now ruleSources, isRestored bool) (list []*shoalpb.Proposal) {
	var have uint64
	var outdated []shard.OutdatedQueue
	r.shard.replica.Read(func(m *Machine) {
		if have = m.RulesVersion(); version != 0 && r.shard.config.ReceiveRights != nil {
			if isRestored {
				r.sources = ruleSources{}
			} else if r.sources.users == nil && have == version { // a former leader has done it
				r.sources = now
			}
			outdated = m.OutdatedRules(version, now.changesSince(r.sources))
		}
	})
	var queues []*shoalpb.QueueRules
	for _, q := range outdated {
		if u := r.update(q, version); u != nil {
			queues = append(queues, u)
		}
	}
	for page := range slices.Chunk(queues, maxUpdatedQueues) {
		list = append(list, &shoalpb.Proposal{RulesUpdate: &shoalpb.RulesUpdate{Version: version, Queues: page}})
	}
	if list == nil && have != version {
		list = append(list, &shoalpb.Proposal{RulesVersion: &shoalpb.RulesStamp{Version: version}})
	}
	return list
}

// update returns nil if this node cannot know the client's rights, or if the queue needs nothing.
func (r *rulesFollower) update(q shard.OutdatedQueue, version uint64) *shoalpb.QueueRules {
	u := &shoalpb.QueueRules{Client: q.Client, Receiver: q.Receiver, Hash: q.Hash}
	if q.Receiver.IsGranted {
		return u
	}
	rights, isKnown := r.shard.config.ReceiveRights(q.Client, q.Receiver, q.Subscriptions)
	if !isKnown {
		return nil
	}
	u.Hash = shoalpb.HashReceiveRules(rights.Rules)
	switch {
	case !q.MayHaveChanged:
		if u.Hash != q.Hash {
			u.Rules = rights.Rules
		}
	case !rights.DeniesSome:
		u.Replaces = len(q.Rules) > 0 || q.IsCutOff
	case rights.AllowsSome:
		if u.Replaces = u.Hash != q.Hash || u.Hash != shoalpb.HashReceiveRules(q.Rules); u.Replaces {
			u.Rules = rights.Rules
		}
	case u.Hash != q.Hash || !q.IsCutOff:
		u.IsCutOff, u.Rules = true, rights.Rules
	}
	if u.Replaces || u.Rules != nil || len(q.Rules) > 0 && (q.Version != version || u.Hash != q.Hash) {
		return u
	}
	return nil
}

// ruleSources is what decides about the rights of all clients.
type ruleSources struct {
	files uint64 // Config.RuleFilesVersion
	users *directory.Users
}

// changesSince returns whether a client may have had other rights at an earlier time. Most edits concern a few users, and must not
// make publishers wait until the rules of a whole fleet are compiled.
func (now ruleSources) changesSince(old ruleSources) func(*shoalpb.Receiver) bool {
	concernsAll := old.users == nil || old.files != now.files
	concernsSome := !concernsAll && old.users.LastEdit() != now.users.LastEdit()
	if concernsSome {
		concernsAll = old.users.RulesRevision() != now.users.RulesRevision() || old.users.AllowsTopics() != now.users.AllowsTopics()
	}
	return func(r *shoalpb.Receiver) bool {
		user := r.Subject.GetUser()
		return !r.IsGranted && (concernsAll || concernsSome && r.IsClusterUser && old.users.Find(user) != now.users.Find(user))
	}
}
