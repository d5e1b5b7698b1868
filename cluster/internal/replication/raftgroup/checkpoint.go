package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/task"
)

// Checkpoints decides when a replica's state is written to its state file, and writes it.
// Until then, new messages stay in memory. Safe for concurrent use.
type Checkpoints struct {
	replica *Replica
	last    atomic.Uint64 // index of the last completed checkpoint
	lastAt  atomic.Int64  // when Write completed one, in Unix nanoseconds
	dueAt   atomic.Int64  // in Unix nanoseconds, 0 if nothing has changed
	logged  atomic.Int64  // bytes of entries applied since the last checkpoint
	writing sync.Mutex    // held by Write
}

// Logged is how many bytes of entries were applied since the last checkpoint.
func (c *Checkpoints) Logged() int64 { return c.logged.Load() }

// IsDue reports whether enough has changed, or enough time has passed, since the last
// checkpoint.
func (c *Checkpoints) IsDue(now time.Time) bool {
	var applied uint64
	var refs, bytes int
	c.replica.Read(func(m Machine) {
		applied = m.Applied()
		refs, bytes = m.Dirty()
	})
	behind := applied - min(applied, c.last.Load())
	if behind == 0 {
		c.dueAt.Store(0) // an install may have replaced the changes
		return false
	}
	if c.dueAt.Load() == 0 {
		from := max(now.Add(-rand.N(checkpointJitter)).UnixNano(), c.lastAt.Load())
		c.dueAt.Store(from + int64(maxCheckpointDelay))
	}
	return c.logged.Load() >= CheckpointLog || refs >= checkpointRefs || bytes >= c.replica.cfg.DirtyLimit || behind >= checkpointEntries ||
		c.DueIn(now) == 0
}

// DueIn returns the time until the changes that IsDue has seen are old enough for a checkpoint.
func (c *Checkpoints) DueIn(now time.Time) time.Duration {
	at := c.dueAt.Load()
	if at == 0 {
		return maxCheckpointDelay
	}
	left := time.Duration(at - now.UnixNano())
	if left > maxCheckpointDelay { // somebody has set the clock back
		return 0
	}
	return max(left, 0)
}

// Write writes the changes to the state file and truncates the log.
func (c *Checkpoints) Write() error {
	c.writing.Lock()
	defer c.writing.Unlock()
	i, applied := c.replica.instance.Load(), c.replica.Applied()
	if applied <= c.last.Load() {
		return nil
	}
	if i.transport.Installing() {
		return nil // raft would wait until the whole snapshot is here; the next round tries again
	}
	logged := c.logged.Load()
	if err := c.limitTrailingLogs(i); err != nil {
		return err
	}
	err := i.Snapshot().Error()
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) || isReconfiguring(err) {
		return nil // the next round tries again
	}
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		err = nil
	}
	if err == nil {
		m, _ := c.replica.State().Marker()
		c.last.Store(max(applied, m.Index)) // raft may have applied more meanwhile
		c.lastAt.Store(time.Now().UnixNano())
		c.dueAt.Store(0)
		c.logged.Add(-logged)
	}
	return err
}

// isReconfiguring reports whether there is no snapshot because a change of the group's members is
// being applied. Raft has no error value for that.
func isReconfiguring(err error) bool {
	return err != nil && strings.Contains(err.Error(), "wait until the configuration entry")
}

// limitTrailingLogs limits the log that the next checkpoint leaves to trailingEntries and
// TrailingBytes. While a replica is away or behind, only bytes count: the log keeps as many as an install
// would send. It does not always do so, because a start reads the whole log.
func (c *Checkpoints) limitTrailingLogs(i *instance) error {
	bytes := TrailingBytes
	if len(c.replica.Membership.committed.Load().servers) == 1 { // nobody follows
		bytes = lowDiskTrailingBytes
	}
	entries, err := c.replica.cfg.Logs.Trailing(bytes, trailingEntries)
	if err == nil && entries == trailingEntries && c.isAnyBehind(i) {
		size, _ := c.replica.State().Usage()
		entries, err = c.replica.cfg.Logs.Trailing(int(min(size, TrailingBytes)), maxTrailingEntries)
		entries = max(entries, trailingEntries)
	}
	if err != nil {
		return fmt.Errorf("measure the log of %s: %w", c.replica.Name(), err)
	}
	return i.reload(func(r *raft.ReloadableConfig) { r.TrailingLogs = entries })
}

// isAnyBehind reports whether another replica may need more than trailingEntries. A follower knows only who is
// down. It keeps entries too, because it may be the leader when that node returns.
func (c *Checkpoints) isAnyBehind(i *instance) bool {
	cfg := &c.replica.cfg
	term, _ := c.replica.LedTo()
	return slices.ContainsFunc(c.replica.Membership.committed.Load().servers, func(s raft.Server) bool {
		if s.ID == cfg.Self {
			return false
		}
		if term == 0 {
			return cfg.Down != nil && cfg.Down(NodeOf(string(s.ID)))
		}
		matched, _ := i.transport.Progress(term, s.Address)
		return matched+trailingEntries/2 < i.LastIndex() // half, because the log grows during the checkpoint
	})
}

// Trim shortens the log before the last checkpoint to lowDiskTrailingBytes. It is called while the disk
// has little space. Unless urgent is set, a leader keeps the entries that a follower still lacks,
// because a full disk has no room for a copy of the state.
func (c *Checkpoints) Trim(urgent bool) error {
	logs := c.replica.cfg.Logs
	m, ok := c.replica.State().Marker()
	if !ok {
		return nil
	}
	entries, err := logs.Trailing(lowDiskTrailingBytes, trailingEntries)
	if err != nil {
		return err
	}
	first, _ := logs.FirstIndex()
	last, _ := logs.LastIndex()
	end := min(m.Index, last-min(last, entries))
	if term, _ := c.replica.LedTo(); term != 0 && !urgent {
		for _, s := range c.replica.Membership.committed.Load().servers {
			if matched, _ := c.replica.instance.Load().transport.Progress(term, s.Address); s.ID != c.replica.cfg.Self && matched+1 >= first {
				end = min(end, matched)
			}
		}
	}
	if first == 0 || first > end {
		return nil
	}
	return logs.DeleteRange(first, end)
}

// hasUnsaved reports whether the new messages take at least times * DirtyLimit bytes.
func (c *Checkpoints) hasUnsaved(times int) bool {
	var bytes int
	c.replica.Read(func(m Machine) { _, bytes = m.Dirty() })
	return bytes >= times*c.replica.cfg.DirtyLimit
}

// awaitRoom delays the next entry while the new messages take twice DirtyLimit, for
// maxCheckpointWait at most. Publishers may be faster than the disk, and messages stay in memory
// until they are in a file.
func (c *Checkpoints) awaitRoom(ctx context.Context) {
	for end := time.Now().Add(maxCheckpointWait); c.hasUnsaved(2) && time.Now().Before(end) && ctx.Err() == nil; {
		task.Pause(ctx, checkpointPollInterval)
	}
}
