package storage

import (
	"fmt"
	"math"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/storage/durable"
)

// GroupLog is the log and the stable store of one raft group. It implements
// raft.LogStore, raft.CommitTrackingLogStore and raft.StableStore.
//
// The log has no gaps: entries are stored only after the last one (or anywhere in an empty
// log) and deleted only at the two ends. Still it does not implement raft.MonotonicLogStore,
// because raft would then delete all entries after an install, also acknowledged ones after
// the snapshot. Instead the owner calls Empty when an install requires it.
//
// Entries that are given to StoreLogs or come from GetLog share their Data and Extensions
// with the log: do not change them.
type GroupLog struct {
	log *Log
	id  uint32

	mu           sync.RWMutex
	head         head
	tail         tail
	stagedCommit uint64 // commit index that the next StoreLogs stores
	keepFrom     func() (index uint64, ok bool)
	base         raft.Log // index and term of the entry before the first: see GetLog
	begun        *op      // of BeginStore, until it is durable
}

var (
	_ raft.CommitTrackingLogStore = (*GroupLog)(nil)
	_ raft.StableStore            = (*GroupLog)(nil)
)

// FirstIndex returns the index of the first entry, or 0 if the log is empty.
func (g *GroupLog) FirstIndex() (uint64, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.head.first, nil
}

// LastIndex returns the index of the last entry, or 0 if the log is empty.
func (g *GroupLog) LastIndex() (uint64, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.head.last, nil
}

// End returns the last index of the group that this disk has. That is the index of the last entry
// or, if the log is empty (as after an install), that of the state which the log continues. It is 0
// if there is neither, and between Empty and the next CheckStart.
func (g *GroupLog) End() uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.head.last == 0 {
		return g.base.Index
	}
	return g.head.last
}

// GetLog reads the entry at index. The last entries come from memory. It returns
// raft.ErrLogNotFound if the log does not hold the entry.
//
// GetLog also knows the index and term of the entry right before the first one, except
// between Empty and the next CheckStart. Raft needs them to check that new entries follow the
// old ones, and otherwise knows them only for its last snapshot. Without them a follower
// would refuse its first entries after an install when they are sent again, because its
// answer was lost or a new leader has other entries there. And a leader could not send the
// entries after a copy of the state that is older than its last snapshot. Both would lead to
// one install after another.
func (g *GroupLog) GetLog(index uint64, out *raft.Log) error {
	if found, there := g.cached(index, out); found || !there {
		if !there {
			return raft.ErrLogNotFound
		}
		return nil
	}
	for range 2 { // the entry may have been deleted and stored again in between
		err := g.log.eng.read(g.id, index, out)
		if err != raft.ErrLogNotFound {
			return err
		}
		if !g.holds(index) {
			return raft.ErrLogNotFound
		}
	}
	return g.log.dir.health.Fail(durable.BadDisk(g.log.path, "entry %d of group %d is missing", index, g.id))
}

// cached copies the entry to out if it is in memory. there reports whether the log has the
// entry.
func (g *GroupLog) cached(index uint64, out *raft.Log) (found, there bool) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if l := g.tail.find(index); l != nil {
		*out = *l
		return true, true
	}
	if l := g.begun.find(index); l != nil {
		*out = *l
		return true, true
	}
	if index > 0 && index == g.base.Index && (g.head.last == 0 || g.head.first == index+1) {
		*out = g.base
		return true, true
	}
	return false, g.head.holds(index)
}

func (g *GroupLog) holds(index uint64) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.head.holds(index)
}

// currentHead returns a copy of the head.
func (g *GroupLog) currentHead() head {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.head
}

// hideDeleted removes from the head the entries that a change is about to delete. Otherwise a reader
// could look for an entry that is no longer in the file. Nothing restores them if the commit
// fails, because then the disk has failed too.
func (g *GroupLog) hideDeleted(c *change) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.head.first, g.head.last = max(g.head.first, c.head.first), min(g.head.last, c.head.last)
	if g.head.first > g.head.last {
		g.head.first, g.head.last = 0, 0
	}
}

// publish shows a durable change to readers.
func (g *GroupLog) publish(c *change, ops []*op) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, o := range ops {
		if o.group == g && o.err == nil && len(o.logs) > 0 {
			// An earlier operation of the same commit may have deleted these entries.
			g.tail.keep(g.head.first, o.logs[0].Index-1)
			g.tail.append(o.logs)
			if g.begun == o {
				g.begun = nil
			}
		}
	}
	g.head = c.head
	g.tail.keep(g.head.first, g.head.last)
}

// Uncache frees the memory of the entries before index. GetLog then reads them from the file.
func (g *GroupLog) Uncache(index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.tail.keep(index, g.head.last)
}

// StoreLog stores one entry.
func (g *GroupLog) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries, stores the staged commit index with them, and returns when both
// are durable. The entries must follow the last one and each other (ErrNotNext).
func (g *GroupLog) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	o, err := g.storing(logs)
	if err != nil {
		return err
	}
	return g.log.submit(o)
}

// storing returns the operation that appends one or more entries.
func (g *GroupLog) storing(logs []*raft.Log) (*op, error) {
	for i, l := range logs {
		if l.Index == 0 || l.Index != logs[0].Index+uint64(i) {
			return nil, fmt.Errorf("store entry %d of group %d at %d: %w", l.Index, g.id, logs[0].Index+uint64(i), ErrNotNext)
		}
	}
	g.mu.RLock()
	commit := g.stagedCommit
	g.mu.RUnlock()

	b := g.log.eng.encode(g.id, logs)
	first, last := logs[0].Index, logs[len(logs)-1].Index
	return &op{group: g, logs: logs, batch: b, edit: func(h *head, c *change) error {
		if h.last != 0 && first != h.last+1 {
			return fmt.Errorf("store entry %d of group %d after %d: %w", first, g.id, h.last, ErrNotNext)
		}
		c.steps = append(c.steps, step{append: b, wasEmpty: h.last == 0})
		if h.last == 0 {
			h.first = first
		}
		h.last = last
		h.commit = min(max(h.commit, commit), last)
		return nil
	}}, nil
}

// DeleteRange deletes the entries from min to max, inclusive; some of them may not exist.
// They must be at one end of the log (ErrHole). The deletion is durable on return, but the
// space is freed later. At the front of the log, entries that KeepFor protects stay.
func (g *GroupLog) DeleteRange(min, max uint64) error {
	if err := g.AwaitStored(nil, math.MaxUint64); err != nil { // the caller counts begun entries for the log's end
		return err
	}
	max, behind := g.deletablePrefix(min, max)
	err := g.log.submit(&op{group: g, edit: func(h *head, c *change) error {
		switch {
		case h.last == 0 || min > max || max < h.first || min > h.last:
		case min <= h.first && max >= h.last:
			h.first, h.last, h.commit = 0, 0, 0
		case min <= h.first:
			h.first = max + 1
		case max >= h.last:
			c.steps = append(c.steps, step{truncateFrom: min})
			h.last = min - 1
			if h.commit > h.last {
				h.commit = h.last
			}
		default:
			return fmt.Errorf("delete entries %d to %d of group %d, which has %d to %d: %w", min, max, g.id, h.first, h.last, ErrHole)
		}
		return nil
	}})
	if err == nil && behind.Index != 0 {
		g.mu.Lock()
		if g.head.first == behind.Index+1 {
			g.base = raft.Log{Index: behind.Index, Term: behind.Term, Type: raft.LogNoop}
		}
		g.mu.Unlock()
	}
	return err
}

// deletablePrefix returns up to which index DeleteRange may delete, and the entry at this index. If the
// range is not at the front of the log, it returns max and an empty entry.
func (g *GroupLog) deletablePrefix(min, max uint64) (to uint64, behind raft.Log) {
	g.mu.RLock()
	first, last, keep := g.head.first, g.head.last, g.keepFrom
	g.mu.RUnlock()
	if min > first || max >= last {
		return max, raft.Log{}
	}
	if keep != nil {
		if index, ok := keep(); ok && index <= max {
			max = index - 1
		}
	}
	if g.GetLog(max, &behind) != nil {
		return max, raft.Log{}
	}
	return max, behind
}

// Trailing returns how many of the last entries fit into the given number of bytes: at least
// 1, and not more than most. For entries that are not in memory it reads only their headers.
func (g *GroupLog) Trailing(bytes int, most uint64) (entries uint64, err error) {
	g.mu.RLock()
	first, last := g.head.first, g.head.last
	fits := func(size int) bool {
		bytes -= size
		if bytes < 0 && entries > 0 || entries >= most || last == 0 || last-entries < first {
			return false
		}
		entries++
		return true
	}
	more := true
	for i := len(g.tail.logs) - 1; i >= 0 && more; i-- {
		more = fits(entryBytes(&g.tail.logs[i]))
	}
	g.mu.RUnlock()
	if more && last > entries {
		err = g.log.eng.sizes(g.id, last-entries, fits)
	}
	return max(entries, 1), err
}

// KeepFor protects log entries from truncation by raft: those that the receivers of copies of
// s will ask for next. It must be called before raft is started.
func (g *GroupLog) KeepFor(s *StateFile) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.keepFrom = s.transfers.oldest
}

// Empty deletes all entries and the commit index. Stable values stay. The owner calls it
// after an install.
func (g *GroupLog) Empty() error {
	g.mu.Lock()
	g.stagedCommit, g.base = 0, raft.Log{}
	g.mu.Unlock()
	return g.log.submit(&op{group: g, edit: func(h *head, _ *change) error {
		h.first, h.last, h.commit = 0, 0, 0
		return nil
	}})
}

// StageCommitIndex keeps the index in memory until the next StoreLogs stores it.
func (g *GroupLog) StageCommitIndex(index uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stagedCommit = index
	return nil
}

// GetCommitIndex returns the highest index that was stored as committed, or 0 if there is
// none. It is never above the last entry.
//
// The owner may apply the entries up to this index before raft starts.
// raft.Config.RestoreCommittedLogs must stay off. With it, raft v1.8.0 skips the
// configuration entries that it replays and starts without servers, and it hangs if there are
// more than 128 batches. Without it, raft stages no commit index, so the owner calls
// StageCommitIndex with the index that it has applied.
func (g *GroupLog) GetCommitIndex() (uint64, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.head.commit, nil
}
