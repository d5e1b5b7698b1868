package retainedsend

import (
	"cmp"
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/live"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Config has the parts of a shard that sends share with others.
type Config struct {
	// Index is that of the shard's last entry.
	Index  *uint64
	Now    *backlog.Now
	Rules  *format.Rules
	File   *statefile.File
	Bodies *body.Store
	Quotas *quota.Book
	Queues *backlog.Store
	// RegisterOf returns the shard that had the retained message of a topic at the birth of the cluster.
	RegisterOf func(topic string) uint32
	// Cache is zero, unless a test sets other limits.
	Cache CacheLimits
}

// Store has the state that the sends of all sessions share.
type Store struct {
	index      *uint64
	now        *backlog.Now
	rules      *format.Rules
	quotas     *quota.Book
	queues     *backlog.Store
	registerOf func(string) uint32

	// Replicated.

	lastID uint64
	cache  *Cache
	// heldBytes is shard.Limits.HeldBytes.
	heldBytes uint64

	// Derived from the States.

	// sending counts the sessions with sends, and holding those with holds.
	sending, holding int
	// waiting has the sessions with held messages. None of these has to pass before checkMs.
	waiting map[*State]struct{}
	checkMs uint64
	// moved has the sessions that may have something to Release.
	moved map[*State]struct{}

	deadlineMoved bool
}

// NewStore returns a Store without sends.
func NewStore(c Config) *Store {
	return &Store{
		index: c.Index, now: c.Now, rules: c.Rules, quotas: c.Quotas, queues: c.Queues, registerOf: c.RegisterOf,
		cache:   newCache(c.File, c.Bodies, cmp.Or(c.Cache, defaultCacheLimits)),
		waiting: map[*State]struct{}{}, moved: map[*State]struct{}{}, checkMs: body.Never,
	}
}

// Cache returns the bodies that pages may refer to.
func (t *Store) Cache() *Cache { return t.cache }

// SetHeldBytes takes the shard's limit of that name. Live topics may use a part of it.
func (t *Store) SetHeldBytes(limit uint64) { t.heldBytes = limit }

// LastID returns the number of the latest send.
func (t *Store) LastID() uint64 { return t.lastID }

// SkipIDs gives later sends higher numbers than last.
func (t *Store) SkipIDs(last uint64) { t.lastID = max(t.lastID, last) }

// Sending counts the sessions with sends.
func (t *Store) Sending() int { return t.sending }

// Holding counts the sessions with holds.
func (t *Store) Holding() int { return t.holding }

// TakeDeadlineMoved reports whether NextRelease or Cache.NextExpiry may have become earlier since the last call.
func (t *Store) TakeDeadlineMoved() (moved bool) {
	moved, t.deadlineMoved = t.deadlineMoved, false
	return moved
}

// State has the sends and holds of one session. nil has none. Only the Store changes it.
type State struct {
	client string
	row    statefile.Object
	queue  *backlog.Queue

	// sends take turns: the first gets the next page. subs has their subscriptions by filter.
	sends []*send
	subs  map[string]*Subscription
	holds *holds // nil for none
}

// NewState returns the empty State of a session.
func NewState(client string, h backlog.Handle) *State {
	return &State{client: client, row: h.Row, queue: h.Queue}
}

// IsEmpty reports whether the session may let go of x. It must not do so before the end of a log entry.
func (x *State) IsEmpty() bool { return x == nil || len(x.sends) == 0 && x.holds == nil }

// IsSending reports whether the session has a send.
func (x *State) IsSending() bool { return x != nil && len(x.sends) > 0 }

// NotedBytes returns the memory for live topics that the session's user is charged for.
func (x *State) NotedBytes() (size int) {
	for _, r := range x.list() {
		size += r.live.Bytes()
	}
	return size
}

func (x *State) list() []*send {
	if x == nil {
		return nil
	}
	return x.sends
}

// Session is what one call has to know of a session.
type Session struct {
	// State may be nil, except for calls that begin or restore something.
	State *State
	Queue backlog.Handle
	// HasOwner: it has a connection, whose process may be fenced.
	HasOwner, IsConnector bool
}

func (t *Store) touch(x *State) { t.queues.Touch(x.queue, x.row) }

// charge changes what the session's user pays for live topics.
func (t *Store) charge(x *State, bytes int) { t.quotas.CountNoted(t.quotas.At(x.queue.Payer()), bytes) }

// Record adds x to its session's row.
func (x *State) Record(row *shoalpb.SessionRow) {
	if x == nil {
		return
	}
	for _, r := range x.sends {
		sendRow := &shoalpb.ReplayRow{
			Id: r.id, Subscription: r.sub.Row, Group: r.group, After: r.after, TailFrom: r.tailFrom, TailTo: r.tailTo,
			Established: r.established, Pending: r.pending,
		}
		r.live.Record(sendRow)
		row.Replays = append(row.Replays, sendRow)
	}
	if x.holds == nil {
		return
	}
	row.SnapshotsMovedMs = x.holds.movedMs
	for _, h := range x.holds.list {
		holdRow := &shoalpb.SnapshotRow{Filters: h.filters, FirstReplay: h.firstSend, LastReplay: h.lastSend, PagesEnd: h.pagesEnd}
		for _, c := range h.waiting {
			holdRow.Waiting = append(holdRow.Waiting, &shoalpb.WaitingCopy{Message: c.Message, Qos: uint32(c.QoS), Retain: c.Retain, Identifiers: c.From.List(), AtMs: c.AtMs})
		}
		row.Snapshots = append(row.Snapshots, holdRow)
	}
}

// RestoreSend adds a send of the session's row. sub is the subscription that the row names.
func (t *Store) RestoreSend(s Session, sub Subscription, row *shoalpb.ReplayRow) error {
	if row.Group == 0 {
		return fmt.Errorf("the retained send %d of filter %q has no position: %w", row.Id, sub.Row.Filter, statefile.ErrCorrupt)
	}
	r := newSend(s, row.Id, row.Group, row.Established)
	r.setAfter(row.After)
	r.tailFrom, r.tailTo, r.pending, r.live = row.TailFrom, row.TailTo, row.Pending, live.Restore(row)
	t.charge(s.State, r.live.Bytes())
	t.add(s.State, r, sub)
	return nil
}

// RestoreHolds adds the holds of the session's row.
func (t *Store) RestoreHolds(x *State, rows []*shoalpb.SnapshotRow, movedMs uint64) {
	for _, row := range rows {
		all := t.ensureHolds(x)
		h := &hold{filters: row.Filters, firstSend: row.FirstReplay, lastSend: row.LastReplay, pagesEnd: row.PagesEnd}
		all.list, all.movedMs = append(all.list, h), movedMs
		for _, c := range row.Waiting {
			held := Held{Message: c.Message, AtMs: c.AtMs, QoS: uint8(c.Qos), Retain: c.Retain}
			if len(c.Identifiers) > 0 {
				held.From = &queue.Origin{IDs: c.Identifiers}
			}
			t.keep(x, h, held)
		}
	}
}

// ForgetBodyNumbers must follow the session's move to another shard, which numbers bodies in its own way.
func (x *State) ForgetBodyNumbers() {
	for _, r := range x.list() {
		r.live.Unnumber()
	}
}
