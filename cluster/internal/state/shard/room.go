package shard

import (
	"fmt"
	"hash/fnv"

	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file shows the leader who takes the shard's part of the disks, and applies what the leader has decided.

// holdingsScan limits the entries and parts that are visited for one page of Holdings: about 1 ms.
const holdingsScan = 64 << 10

func (m *machine) applyRoom(c *shoalpb.Room) {
	m.queues.SetRoom(c)
	m.queues.FollowQuotas(m.handles)
	m.noteRoomMoved()
	m.histories.SetBudget(0)
	if c.Purge {
		m.sends.Cache().Purge()
		m.sessions.sorted.From("", func(s *session) bool {
			m.queues.Purge(m.handle(s))
			return true
		})
	}
	for _, e := range c.Evictions {
		if s := m.sessions.byClient[e.Client]; s.history() != nil {
			m.histories.Evict(s.history(), e.Bytes)
		} else if s != nil {
			m.queues.Evict(m.tailedOf(s), e.Bytes)
		}
	}
}

// HasIdleBodies reports whether the cache of pages has bodies that no queue has, which Room.Purge removes.
func (m *machine) HasIdleBodies() bool { return m.sends.Cache().Holding().WorthlessHead > 0 }

// RoomUsage says what a shard's queues take. It costs little, unlike Holdings.
type RoomUsage struct {
	// Limits are those in force, and read only. They are nil before the first Room.
	Limits *shoalpb.Room
	// Used is what counts for their Limit. Heads is about what the heads take of the state file.
	Used, Heads uint64
	// Epoch is that of shoalpb.HoldingsReply.
	Epoch uint64
}

// RoomUsage returns what the queues take.
func (m *machine) RoomUsage() RoomUsage {
	bodies := uint64(m.bodies.Bytes() - m.bodies.Count()*(body.Overhead-backlog.BodyRowBytes))
	retained := m.retained.Bytes() + uint64(m.retained.Len())*backlog.BodyRowBytes
	_, light := m.queues.Light()
	epoch := fnv.New64a()
	if fmt.Fprint(epoch, m.loadedBackup, m.transfersDone); m.queues.IsFrozen() {
		fmt.Fprint(epoch, " ", m.applied)
	}
	return RoomUsage{
		Limits: m.queues.Rooms(), Used: m.queues.RoomUsed(), Epoch: epoch.Sum64(),
		Heads: quota.Free(bodies, retained+uint64(light)) + uint64(m.quotas.Total().Queued)*backlog.EntryRowBytes,
	}
}

// Holdings visits the queues and histories that have messages, in pages that begin behind after. The cache of pages comes first, without
// a client. cost is what it has visited.
func (m *machine) Holdings(after string, now uint64, yield func(capacity.Holding)) (place string, more bool, cost int) {
	if cache := m.sends.Cache(); after == "" && cache.Len() > 0 {
		yield(cache.Holding())
		cost = cache.Len()
	}
	m.sessions.sorted.From(after, func(s *session) bool {
		if s.client == after {
			return true
		}
		if more = cost >= holdingsScan; more {
			return false
		}
		place, cost = s.client, cost+holdingsScan/sessionScan
		if h := s.history(); h != nil && h.Len() > 0 {
			for _, y := range h.Holdings() {
				yield(y)
			}
		} else if x := m.tailedOf(s); x.Len() > 0 && (!s.readsHistories() || !x.IsReadAhead()) { // a copy must push nothing out
			y, visited := m.queues.Holding(x)
			y.Client, y.User, y.AwayMs, y.AgeMs = s.client, m.userOf(s, x.Role), x.AwayMs(now), x.OldestMs(now)
			yield(y)
			cost += visited
		}
		return true
	})
	return place, more, cost
}

// userOf returns whose share of the disks a session takes. Each connector has one of its own.
func (m *machine) userOf(s *session, role backlog.Role) uint64 {
	name := s.client
	if role == backlog.SetAside {
		name = connectorOf(name)
	} else if role != backlog.Connector {
		return m.payerOf(s).User
	}
	return capacity.OwnerOf(name)
}
