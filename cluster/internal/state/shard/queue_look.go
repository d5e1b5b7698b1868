package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file shows queues and their budget to the leader.

// QueueView is the outline of a queue at one moment.
type QueueView struct {
	// Entries up to SentHi may have been sent. The first record of Tail will get NextSeq.
	SentHi, NextSeq uint64
	Tail            Tail
	// Frozen: a Cut, Skip or GiveUp would do nothing now.
	Frozen bool
}

// QueueView describes the queue of a client. It is empty if there is none.
func (m *machine) QueueView(client string) (v QueueView) {
	if s := m.sessions.byClient[client]; s != nil {
		v.SentHi, v.NextSeq, v.Frozen = s.queue.SentHi(), s.queue.NextSeq(), m.queues.IsFrozen()
		v.Tail, _ = m.Tail(client)
	}
	return v
}

// Oldest returns the GiveUp for the first message in the head of a client's queue, nil if there is none. ok is false
// if the session is not that of an MQTT client.
func (m *machine) Oldest(client string) (c *shoalpb.GiveUp, ok bool) {
	s := m.sessions.byClient[client]
	if s == nil {
		return nil, true
	}
	return m.handle(s).Oldest(), m.roleOf(s) == backlog.Client
}

// Cuttable visits the entries of a head that a Cut may remove, behind the entry after, with their times on the shard's
// clock. It reports whether it has reached the end of the head.
func (m *machine) Cuttable(client string, after uint64, yield func(seq, at uint64) bool) bool {
	s := m.sessions.byClient[client]
	if s == nil {
		return true
	}
	for seq, r := s.queue.Next(max(after, s.queue.SentHi())+1, false); r != nil; seq, r = s.queue.Next(seq+1, false) {
		if r.Flag&queue.Value == 0 && !yield(seq, r.Body.At) {
			return false
		}
	}
	return true
}

// Backlog describes the part of a client's queue after seq, an entry that may be sent. It returns nil
// if that part is short, or if conn does not own the session. If filters is set, the result has the
// session's Topic Filters.
func (m *machine) Backlog(client string, conn, seq uint64, filters bool) *shoalpb.Backlog {
	s := m.sessions.owned(client, conn)
	if s == nil {
		return nil
	}
	queued, sendable := s.queue.Len(), s.queue.Sent()
	waiting := queued - sendable + min(int(s.queue.SentHi()-seq), sendable)
	if waiting < minBacklog {
		return nil
	}
	h := m.handle(s)
	l := m.queues.Limits(h)
	room := min(l.Messages-queued, (l.Bytes-h.Bytes())/max(h.Bytes()/queued, 1), m.queues.Room(h))
	b := &shoalpb.Backlog{Waiting: uint64(waiting), Sendable: uint64(sendable), Room: uint64(max(room, 0))}
	if filters {
		b.Filters = make([]string, len(s.subs))
		for i, sub := range s.subs {
			b.Filters[i] = sub.filter.name
		}
	}
	return b
}

// minBacklog is the shortest backlog that Backlog reports.
const minBacklog = 16

// QueueUsage says how much of the limit for all queues a shard uses, in entries.
type QueueUsage struct {
	// Used is what the queues are charged for, minus the debt. Budget is what they may have.
	Used, Budget uint64
	// OwnerBudgets are those of the last shoalpb.Budget. They are read only.
	OwnerBudgets []*shoalpb.OwnerEntries
	// Moving: a transfer or the load of a backup is under way, so sessions may count in two shards.
	Moving bool
}

// Left returns about how many more entries the queues could get with a budget.
func (u QueueUsage) Left(budget uint64) uint64 { return quota.Free(backlog.Usable(budget), u.Used) }

// QueueUsage returns how much of the limit for all queues the shard uses.
func (m *machine) QueueUsage() QueueUsage {
	used, budget := m.queues.Usage()
	return QueueUsage{Used: used, Budget: budget, OwnerBudgets: m.queues.OwnerBudgets(), Moving: m.queues.IsFrozen()}
}
