package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// ledShard is a shard during one term in which this node leads it. A Lead and its parts read the shard's
// state and propose commands through it. Only heirs and erases change.
type ledShard struct {
	config  *Config
	view    *routing.View
	replica Replica
	term    uint64
	tasks   *task.Set // the goroutines of the lead; its context ends with the term
	heirs   heirs
	// erases counts the searches of the queues for messages to erase. A page of a history that was read before one may have some.
	erases atomic.Uint64
	// lastEpoch is what epoch has returned last.
	lastEpoch atomic.Int64
}

// epoch converts the shard's clock to wall time. It ignores the jitter of reading two clocks, so that all copies of a retained
// message are equal, and can share their body.
func (s *ledShard) epoch() shard.Epoch {
	const jitterUs = 100_000
	clock := s.replica.Clock()
	last, now := s.lastEpoch.Load(), int64(shard.EpochOf(clock.Now(), clock.Wall().UnixMicro()))
	if max(now-last, last-now) > jitterUs {
		s.lastEpoch.CompareAndSwap(last, now)
	}
	return shard.Epoch(s.lastEpoch.Load())
}

func (s *ledShard) fenceNumber() (number uint64) {
	s.replica.Read(func(m *Machine) { number = m.FenceNumber() })
	return number
}

// lacksFences reports whether this node's copy of the directory has fences that the shard has not applied.
func (s *ledShard) lacksFences() bool { return s.fenceNumber() < s.view.Fence() }

// isFenced reports whether a target is a process that has been fenced.
func (s *ledShard) isFenced(t *shoalpb.Target) bool {
	return t.Node != "" && s.view.IsFenced(routing.Process{Node: t.Node, Boot: t.Boot})
}

// commit proposes p and waits until it is committed.
func (s *ledShard) commit(ctx context.Context, p *shoalpb.Proposal) error {
	_, err := s.replica.Commit(ctx, p)
	return err
}

// poll calls done until it returns true. It fails if ctx or the term ends first.
func (s *ledShard) poll(ctx context.Context, done func() bool) error {
	for !done() {
		if task.Pause(ctx, settlePollInterval); ctx.Err() != nil {
			return ctx.Err()
		}
		if s.tasks.Context().Err() != nil {
			return raftgroup.ErrNotLeader
		}
	}
	return nil
}

// storedMessage is a message from the state file; at is the time on the shard's clock when it
// was stored.
type storedMessage struct {
	*shoalpb.Message
	at uint64
}

// loadMessages reads messages that are no longer in memory, in one transaction of the state file. If a
// message is missing in the result, it was deleted, and so was every reference to it: the
// caller has to read the machine again.
func (s *ledShard) loadMessages(numbers []uint64) map[uint64]storedMessage {
	slices.Sort(numbers)
	numbers = slices.Compact(numbers)
	var bucket string
	keys := make([][]byte, len(numbers))
	for i, number := range numbers {
		bucket, keys[i] = shard.BodyRow(number)
	}
	found := make(map[uint64]storedMessage, len(numbers))
	err := s.replica.State().ReadAll(bucket, keys, func(i int, value []byte) error {
		m, at, err := shard.DecodeBody(value)
		if err == nil {
			found[numbers[i]] = storedMessage{m, at}
		}
		return err
	})
	if err != nil && !errors.Is(err, storage.ErrClosed) {
		s.config.Fatal(fmt.Errorf("read messages of %s: %w", s.replica.Name(), err))
	}
	s.replica.Read(func(m *Machine) { m.loaded.Add(uint64(len(found))) })
	return found
}
