package leader

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// This file removes the old messages of a queue for an operator.

// errUndecided means that a request has to be repeated, perhaps at another leader.
var errUndecided = errors.New("the change may not be committed")

// oldMessages counts messages, with their first and last time on the shard's clock.
type oldMessages struct{ count, from, to uint64 }

func (o *oldMessages) add(count, from, to uint64) {
	if o.count == 0 {
		o.from = from
	}
	o.count, o.from, o.to = o.count+count, min(o.from, from), max(o.to, to)
}

// cut removes the unsent messages that came before a time. It returns what it found of them at first.
func (s *ledShard) cut(ctx context.Context, client string, before, now uint64, dryRun bool) (*shoalpb.QueueRange, error) {
	zero := time.Now().UnixMilli() - int64(now)
	old, err := s.countOld(ctx, client, before)
	found := &shoalpb.QueueRange{Messages: old.count, FromMs: zero + int64(old.from), ToMs: zero + int64(old.to)}
	for err == nil && old.count > 0 && !dryRun {
		if err = s.changeQueue(ctx, client, &shoalpb.Proposal{Cut: &shoalpb.Cut{Client: client, BeforeMs: before}}); err == nil {
			err = s.awaitQueue(ctx, client, func(v shard.QueueView) bool { return !v.Tail.Cutting })
		}
		if err == nil {
			old, err = s.countOld(ctx, client, before)
		}
	}
	return found, err
}

// findOldest puts the oldest message of a queue into reply, without its payload.
func (s *ledShard) findOldest(ctx context.Context, client string, reply *shoalpb.QueueReply, now uint64) error {
	oldest, isClient := s.oldest(client)
	if !isClient {
		return errors.New(`this is not the queue of a client: "shoal connector skip" sets aside the message that blocks a connector`)
	}
	page := queuePage{shard: s, client: client, req: &shoalpb.QueueRequest{Limit: 1}, reply: reply, now: now}
	if err := page.read(ctx); err != nil {
		return err
	}
	switch after, _ := s.oldest(client); {
	case oldest == nil && len(reply.Missing) > 0:
		return errMissing
	case oldest == nil && len(reply.Messages) == 0:
		return nil
	case oldest == nil, len(reply.Messages) == 0, !proto.Equal(oldest, after): // the queue is moving
		return errUndecided
	}
	at := time.Now().UnixMilli() - int64(reply.Messages[0].AgeMs)
	reply.Oldest, reply.Removed = oldest, &shoalpb.QueueRange{Messages: 1, FromMs: at, ToMs: at}
	return nil
}

func (s *ledShard) oldest(client string) (c *shoalpb.GiveUp, isClient bool) {
	s.replica.Read(func(m *Machine) { c, isClient = m.Oldest(client) })
	return c, isClient
}

// giveUp removes the message that findOldest has found, unless it has gone meanwhile.
func (s *ledShard) giveUp(ctx context.Context, c *shoalpb.GiveUp) error {
	if err := s.changeQueue(ctx, c.Client, &shoalpb.Proposal{GiveUp: c}); err != nil {
		return err
	}
	if oldest, _ := s.oldest(c.Client); proto.Equal(oldest, c) { // its client was connecting
		return errUndecided
	}
	return nil
}

// changeQueue commits a Cut, Skip or GiveUp. A move of slots may still keep it from taking effect.
func (s *ledShard) changeQueue(ctx context.Context, client string, p *shoalpb.Proposal) error {
	restoring := false
	s.replica.Read(func(m *Machine) { restoring = m.Loading().Backup != "" })
	if restoring {
		return errors.New(`the cluster is being restored: wait for the end of "shoal restore"`)
	}
	if s.awaitQueue(ctx, client, func(v shard.QueueView) bool { return !v.Frozen }) != nil || s.commit(ctx, p) != nil {
		return errUndecided
	}
	return nil
}

func (s *ledShard) awaitQueue(ctx context.Context, client string, is func(shard.QueueView) bool) error {
	if s.poll(ctx, func() (done bool) {
		s.replica.Read(func(m *Machine) { done = is(m.QueueView(client)) })
		return done
	}) != nil {
		return errUndecided
	}
	return nil
}

// countOld counts what a Cut would remove. Like that, it stops at the first message that is not old.
func (s *ledShard) countOld(ctx context.Context, client string, before uint64) (old oldMessages, err error) {
	for after, isOld := uint64(0), true; isOld && ctx.Err() == nil; {
		var tail shard.Tail
		left, atTail := waitingPage, false
		s.replica.Read(func(m *Machine) {
			if atTail = m.Cuttable(client, after, func(seq, at uint64) bool {
				if after, left, isOld = seq, left-1, at < before; isOld {
					old.add(1, at, at)
				}
				return isOld && left > 0
			}); atTail {
				tail, _ = m.Tail(client)
			}
		})
		if atTail {
			if all, err := s.countOldRecords(ctx, tail, before, old); !errors.Is(err, storage.ErrNoBlock) { // else they have moved to the head
				return all, err
			}
		}
	}
	return old, ctx.Err()
}

// countOldRecords adds those of a tail to old. It reads only the part that has both old and new ones.
func (s *ledShard) countOldRecords(ctx context.Context, t shard.Tail, before uint64, old oldMessages) (_ oldMessages, err error) {
	for offset, isOld := t.Seek(0), true; isOld && offset < t.End && err == nil; offset = t.Seek(offset) {
		switch part := partAt(t.View, offset); {
		case part != nil && part.MinAt >= before:
			isOld = false
		case part != nil && part.MaxAt < before:
			old.add(min(part.To-offset, part.Len()), part.MinAt, part.MaxAt)
			offset = part.To
		default:
			err = s.scanBlock(ctx, t.ID, offset, func(at uint64, r *spool.Record) bool {
				if offset, isOld = at+1, r.At < before; isOld && !r.IsErased() && r.Flag&queue.Value == 0 && !shard.IsRemoved(t.Marks, at) {
					old.add(1, r.At, r.At)
				}
				return isOld
			})
		}
	}
	return old, err
}
