package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

const (
	// spaceEvery is how often a node looks whether copies leave enough disk space.
	spaceEvery = time.Second

	// mendTimeout is how long a backup waits for a damaged file to come from another replica, and mendEvery how
	// often it tries.
	mendTimeout = time.Minute
	mendEvery   = 200 * time.Millisecond
)

// Source copies the shards that this node leads. Safe for concurrent use.
type Source struct {
	Node     string
	Replicas *raftgroup.Replicas
	Leads    *leader.Leads
	Visible  *routing.Visibility
	// Free is the free space of the disk, Reserved how much of it backups must leave.
	Free     func() (uint64, error)
	Reserved uint64
	// Full reports whether a shard cannot store anything more, because its disks are full.
	Full func(group uint32) bool
	// IsRevoked reports whether a client has lost the right to its Will; nil if none can.
	IsRevoked func(*shoalpb.Login, *shoalpb.Message) bool
	// StatusDetails adds the client and the reason to the statuses in a backup.
	StatusDetails bool
	// AwaitsRestore reports whether this node keeps clients and connectors out until a restore; nil if it never does.
	AwaitsRestore func() bool

	// copyMu is held while a state file is copied, so that copies do not compete for the disk,
	// and none of them takes the space that another one needs.
	copyMu sync.Mutex
	// turnMu is held while a backup holds turnShard.
	turnMu sync.Mutex
}

// turnShard is held by one backup at a time, and before all other shards. Two backups that began at different
// shards would wait for each other, because a hold begins only when the former entries have left the outboxes.
const turnShard = 1

// lock locks mu, unless ctx ends first.
func lock(ctx context.Context, mu *sync.Mutex) error {
	for !mu.TryLock() {
		if task.Pause(ctx, peers.RetryDelay); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// shard returns this node's replica of the shard that a peer names. It is nil if there is none, and for the directory.
func (s *Source) shard(group uint32) *raftgroup.Replica {
	if group == 0 {
		return nil
	}
	return s.Replicas.Get(group)
}

// Hold holds the outboxes of a shard until ctx ends: see leader.Leads.Hold. It writes a checkpoint
// first, so that the next one is fast.
func (s *Source) Hold(ctx context.Context, req *shoalpb.HoldRequest, send func(*shoalpb.HoldReply) error) error {
	g := s.shard(req.Group)
	if g == nil {
		return raftgroup.ErrNotLeader
	}
	if isLoading(g) { // a backup of it could replace the one that is being restored
		return refusal(ErrRestoring.Error())
	}
	if req.Group == turnShard {
		if err := lock(ctx, &s.turnMu); err != nil {
			return err
		}
		defer s.turnMu.Unlock()
	}
	if err := checkpoint(ctx, g); err != nil {
		return err
	}
	return s.Leads.Hold(ctx, req.Group, func(term uint64) error { return send(&shoalpb.HoldReply{Term: term, Readers: readersOf(g)}) })
}

// Copy sends a shard's part of a backup. It sends the first block once the state to copy is fixed.
// After that the node need not lead the shard any more.
func (s *Source) Copy(parent context.Context, req *shoalpb.CopyRequest, send func(*shoalpb.BackupBlock) error) error {
	g := s.shard(req.Group)
	if g == nil {
		return raftgroup.ErrNotLeader
	}
	ctx, cancel := context.WithCancelCause(parent)
	defer context.AfterFunc(g.Context(), func() { cancel(nil) })() // the state file cannot close while it is copied
	var watch sync.WaitGroup
	watch.Go(func() { s.cancelWhenDiskFull(ctx, cancel) })
	err := s.copy(ctx, g, req, send)
	cancel(nil)
	watch.Wait()
	if full := context.Cause(ctx); err != nil && status.Code(full) == codes.ResourceExhausted {
		return full
	}
	return err
}

// cancelWhenDiskFull ends a copy when the disk runs full. The copy takes space until the receiver has
// read it, and clients need the space more. The threshold is below Reserved, so that a copy that had
// just enough room does not end at once.
func (s *Source) cancelWhenDiskFull(ctx context.Context, cancel context.CancelCauseFunc) {
	for ; ctx.Err() == nil; task.Pause(ctx, spaceEvery) {
		if free, err := s.Free(); err == nil && free < s.Reserved/4*3 {
			cancel(status.Errorf(codes.ResourceExhausted, "not enough disk space: node %s has only %d MiB left", s.Node, free>>20))
		}
	}
}

func (s *Source) copy(ctx context.Context, g *raftgroup.Replica, req *shoalpb.CopyRequest, send func(*shoalpb.BackupBlock) error) error {
	if err := checkpoint(ctx, g); err != nil {
		return err
	}
	if err := checkNothingMissing(g); err != nil {
		return err
	}
	first := &shoalpb.BackupShard{Shard: req.Group, Node: s.Node}
	leader.Replica{Replica: g}.Read(func(m *leader.Machine) {
		first.Backlog = uint64(m.Stats().TailMessages)
		for _, h := range m.Histories().Describe("") {
			var most uint64
			for _, u := range m.Histories().Unread(wantedOf(req, h.State.Definition.Name), m.Clock()) {
				most = max(most, u.Messages)
			}
			first.Histories, first.Backlog = first.Histories+1, first.Backlog+most
		}
	})
	copying, clock := false, uint64(0)
	c, err := g.State().Copy(ctx, func(ctx context.Context, index uint64, bytes int64) error {
		if term, _ := g.LedTo(); term != req.Term {
			return raftgroup.ErrNotLeader
		}
		clock, first.Index = g.Clock().Now(), index
		if err := s.checkDiskSpace(g, bytes); err != nil {
			return err
		}
		if err := send(&shoalpb.BackupBlock{Shard: first}); err != nil {
			return err
		}
		if err := lock(ctx, &s.copyMu); err != nil {
			return err
		}
		copying = true
		return s.checkDiskSpace(g, bytes)
	})
	if copying {
		s.copyMu.Unlock()
	}
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })() // send may wait for long
	begun := time.Now()
	end, err := s.emitRecords(mendedCopy{c, ctx, g}, clock, shard.EpochOf(g.Clock().Now(), g.Clock().Wall().UnixMicro()), req, func(b *shoalpb.BackupBlock) error {
		worked := time.Since(begun)
		err := send(b)
		task.Pause(ctx, worked) // work at most half of the time, so that clients come first
		begun = time.Now()
		return errors.Join(err, ctx.Err())
	})
	if err != nil {
		return fmt.Errorf("read the copy of %s: %w", g.Name(), err)
	}
	return send(&shoalpb.BackupBlock{ShardEnd: end})
}

// mendedCopy is a copy whose reader waits for the repair of damaged files.
type mendedCopy struct {
	*storage.Copy
	ctx     context.Context
	replica *raftgroup.Replica
}

func (c mendedCopy) ReadBlock(spool, offset uint64) (b storage.Block, err error) {
	err = c.untilMended(spool, offset, func() (err error) {
		b, err = c.Copy.ReadBlock(spool, offset)
		return err
	})
	return b, err
}

func (c mendedCopy) ReadBlocks(spool, from, to uint64) (blocks []storage.Block, err error) {
	err = c.untilMended(spool, from, func() (err error) {
		blocks, err = c.Copy.ReadBlocks(spool, from, to)
		return err
	})
	return blocks, err
}

func (c mendedCopy) ReadPart(spool, offset uint64) (contents []byte, err error) {
	err = c.untilMended(spool, offset, func() (err error) {
		contents, err = c.Copy.ReadPart(spool, offset)
		return err
	})
	return contents, err
}

func (c mendedCopy) untilMended(spool, offset uint64, read func() error) error {
	for end := time.Now().Add(mendTimeout); ; task.Pause(c.ctx, mendEvery) {
		err := read()
		if !errors.Is(err, storage.ErrBadPart) || c.ctx.Err() != nil {
			return err
		}
		if missing := checkNothingMissing(c.replica); missing != nil {
			return missing
		}
		if leader.IsLost(c.replica, spool, offset) {
			return errLostPart
		}
		if time.Now().After(end) {
			return refusef(`no other replica has supplied a file, see "shoal health": %v`, err)
		}
	}
}

// checkNothingMissing refuses a backup that would lack messages, because it might replace one that has them.
func checkNothingMissing(g *raftgroup.Replica) error {
	missing := leader.MissingOf(leader.Replica{Replica: g})
	if len(missing) == 0 {
		return nil
	}
	return refusef(`no replica can read some queued messages of %q: "shoal queue skip" gives them up`, missing[0].Client)
}

// refusal ends a backup without another attempt. It has a gRPC status, but is printed as its text alone.
type refusal string

func refusef(format string, args ...any) error { return refusal(fmt.Sprintf(format, args...)) }

func (r refusal) Error() string              { return string(r) }
func (r refusal) GRPCStatus() *status.Status { return status.New(codes.FailedPrecondition, string(r)) }

// checkDiskSpace returns an error if the disk has no room for a copy of a shard.
func (s *Source) checkDiskSpace(g *raftgroup.Replica, bytes int64) error {
	free, err := s.Free()
	if err == nil && free < uint64(bytes)+s.Reserved {
		err = status.Errorf(codes.ResourceExhausted, "not enough disk space: node %s needs %d MiB for a copy of %s, and has %d MiB free, of which %d MiB are reserved",
			s.Node, bytes>>20+1, g.Name(), free>>20, s.Reserved>>20)
	}
	return err
}

// checkpoint writes a checkpoint with everything that is applied now.
func checkpoint(ctx context.Context, g *raftgroup.Replica) error {
	for applied := g.Applied(); ; task.Pause(ctx, peers.RetryDelay) {
		if err := g.Checkpoints.Write(); err != nil {
			return fmt.Errorf("write a checkpoint of %s: %w", g.Name(), err)
		}
		if m, ok := g.State().Marker(); ok && m.Index >= applied {
			return nil
		}
		if ctx.Err() != nil { // the leadership is being handed over
			return ctx.Err()
		}
	}
}
