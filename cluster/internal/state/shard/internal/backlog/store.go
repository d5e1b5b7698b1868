package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Now is the moment of a shard. The shard owns it, and the Store only reads it.
type Now struct {
	// Clock is the shard's time in milliseconds, and WallUs the wall time of the entry that is being applied.
	Clock, WallUs uint64
	// PausedFor is the number of the slot transfer for which the cluster is paused, or 0.
	PausedFor uint64
}

// Config has the parts of a shard that queues share with others.
type Config struct {
	Now    *Now
	Rules  *format.Rules
	File   *statefile.File
	Pool   *queue.Pool
	Bodies *body.Store
	Quotas *quota.Book
	Spools *spool.Set
}

// Store has the state that all queues of a shard share.
type Store struct {
	now    *Now
	rules  *format.Rules
	file   *statefile.File
	pool   *queue.Pool
	bodies *body.Store
	quotas *quota.Book
	spools *spool.Set

	// Replicated.

	limits ShardLimits
	// budget, if not 0, replaces ShardLimits.Queued: see budget.go. debt is how many entries the longest queues have yet
	// to drop: see budget_debt.go.
	budget, debt uint64
	// ownerBudgets is immutable.
	ownerBudgets []*shoalpb.OwnerEntries
	tails        tailTable
	room         roomState
	// rulesVersion is that of the access rules, as the leader has last proposed it: see spare.go.
	rulesVersion uint64
	// autoSince and refusesUntil are times on the shard's clock: see shoalpb.ShardMeta.
	autoSince, refusesUntil uint64

	// Derived.

	// queues counts all queues, and loading those with the role Loading.
	queues, loading int
	interned        map[Limits]*Limits
	light, spare    lightTotal

	// Valid only while an entry is applied.

	fanOut  fanOut
	changes Changes
	touched []touchedQueue
}

// NewStore returns a Store without queues. SetShardLimits must follow.
func NewStore(c Config) *Store {
	return &Store{
		now: c.Now, rules: c.Rules, file: c.File, pool: c.Pool, bodies: c.Bodies, quotas: c.Quotas, spools: c.Spools,
		tails:    tailTable{byUser: map[uint64]tailUsage{}},
		interned: map[Limits]*Limits{},
	}
}

// Add begins the queue of a new session, which is charged to payer.
func (st *Store) Add(h Handle, payer *quota.Payer) {
	h.head.NextSeq, h.payer = 1, payer.ID
	st.count(h, 1)
}

// Remove forgets the empty queue of a session that is removed.
func (st *Store) Remove(h Handle) { st.count(h, -1) }

func (st *Store) count(h Handle, delta int) {
	if st.queues += delta; h.Role == Loading {
		st.loading += delta
	}
}

// SetPayer charges a queue to another user.
func (st *Store) SetPayer(h Handle, to *quota.Payer) {
	st.Touch(h.Queue, h.Row)
	quota.Move(st.payerOf(h.Queue), to.Charged(), quota.Counts{Queued: uint32(h.head.Len() - h.lightLen() + h.tail().inQuota()), Heavy: uint32(h.head.Heavy())})
	h.payer = to.ID
}

// Pack lets a queue that is not read take less memory, if it can. It changes no state.
func (st *Store) Pack(q *Queue) { q.head.Pack(st.pool) }

func (st *Store) payerOf(q *Queue) *quota.Payer { return st.quotas.At(q.payer) }

func (st *Store) isPaused() bool { return st.now.PausedFor != 0 }

// IsLoading reports whether a backup is being loaded.
func (st *Store) IsLoading() bool { return st.loading > 0 }

// IsFrozen reports whether no record may leave a spool now: a transfer or the load of a backup is under way.
func (st *Store) IsFrozen() bool { return st.isPaused() || st.IsLoading() }
