package shard

import (
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file removes everything that dead processes had in this shard: streams, ownership of sessions,
// places among former owners, and outbox entries. The streams end at once. The rest is swept in pages,
// by the entry with the fence and the entries after it. Until then a session whose owner is dead counts
// as detached.

// applyFence applies fences of the directory, and what it says about slots.
func (m *machine) applyFence(c *shoalpb.Fence) {
	m.fenceProcesses(c)
	m.followSlots(c)
}

// FenceNumber returns the number of the directory's fences that this shard has applied.
func (m *machine) FenceNumber() uint64 { return m.streams.FenceNumber() }

// fenceProcesses marks processes as dead and begins their sweep. c.Sent says how much of its outbox
// each process may have received. That is valid only in the entry that fences the process: afterwards
// the leader has forgotten it.
func (m *machine) fenceProcesses(c *shoalpb.Fence) {
	alive := slices.DeleteFunc(slices.Clone(c.Sent), func(s *shoalpb.OutboxSent) bool { return m.processes.isDead(s.Target) })
	m.forgetSkipped(c.Nodes)
	fenced := m.streams.Fence(c.Number, c.Nodes)
	for _, s := range alive {
		if m.processes.isDead(s.Target) {
			m.outboxes.End(s.Target, s.Last)
		}
	}
	if !m.rules.PagedFences {
		for _, n := range fenced {
			m.fenceAtOnce(n)
		}
		return
	}
	for _, n := range fenced {
		m.followOrigin(n)
		for _, p := range m.processesBelow(n) {
			m.setKept(p, false)
			m.processes.setFenced(p, true)
			m.processes.unswept = append(m.processes.unswept, p)
		}
	}
	slices.SortFunc(m.processes.unswept, compareProcesses)
	m.sweep()
	if len(m.processes.unswept) > 0 && m.eff != nil {
		m.eff.DeadlineMoved = true
	}
}

// fenceAtOnce applies a fence in format 1, which has no sweep in pages.
func (m *machine) fenceAtOnce(n *shoalpb.NodeBoot) {
	dead := m.processesBelow(n)
	var list []*session
	for _, p := range dead {
		m.processes.setFenced(p, true)
		list = append(list, p.conns...)
	}
	list = slices.DeleteFunc(list, func(s *session) bool { return s == nil })
	// Ending sessions creates route changes, so the order must be the same on all replicas.
	slices.SortFunc(list, byClient)
	for _, s := range slices.Compact(list) {
		m.fenceSession(s)
	}
	for _, p := range dead {
		for m.dropDeadOutboxEntry(p) {
		}
		m.processes.remove(p)
	}
}

// processesBelow returns the processes of a node with lower boots than n.Boot that have
// anything in this shard and are not in unswept yet, by boot. It leaves out the origin.
func (m *machine) processesBelow(n *shoalpb.NodeBoot) (below []*process) {
	m.outboxes.Targets(func(t *shoalpb.Target, _ int) bool {
		if t.Node == n.Node && t.Boot < n.Boot {
			m.processes.findOrAdd(t.Node, t.Boot)
		}
		return true
	})
	for _, p := range m.processes.byKey {
		if p.node == n.Node && p.boot < n.Boot && (n.Origin == 0 || p.boot != n.Origin) && !slices.Contains(m.processes.unswept, p) {
			below = append(below, p)
		}
	}
	slices.SortFunc(below, compareProcesses)
	return below
}

// sweep removes a page of what dead processes have left. The order depends only on the
// state: processes by name and boot, then their sessions by connection, then the outbox
// entries for the process.
func (m *machine) sweep() {
	ended := m.endedEntries()
	m.shares.BeginSweep()
	for m.sweepLeft > 0 && m.endedEntries()-ended < deadlineEntries && len(m.processes.unswept) > 0 {
		switch p := m.processes.unswept[0]; {
		case p.swept < len(p.conns):
			if s := p.conns[p.swept]; s != nil {
				m.sweepLeft--
				m.fenceSession(s)
			}
			p.swept++
		case m.dropDeadOutboxEntry(p):
			m.sweepLeft--
		default:
			m.processes.remove(p)
			m.processes.unswept = m.processes.unswept[1:]
		}
	}
	m.shares.EndSweep()
}

// fenceSession detaches the session from dead processes. A fenced connection stays a former
// owner only because of its Will, as no command of it is accepted any more. A bid of a dead
// process is carried out first: see bid.
func (m *machine) fenceSession(s *session) {
	m.touch(s)
	if b := s.pendingBid(); b != nil && b.process.fenced {
		m.acceptBid(s)
	}
	if s.owner != nil && s.owner.fenced && !s.owner.kept {
		m.endFencedOwner(s)
	}
	m.removeFormer(s, former.isFenced)
	if m.sessions.byClient[s.client] == s {
		m.endIfUnused(s)
	}
}

// endFencedOwner detaches s from its fenced owner. The caller has touched s.
func (m *machine) endFencedOwner(s *session) {
	if m.eff != nil {
		m.eff.Fenced = append(m.eff.Fenced, Fenced{s.client, s.owner.node})
	}
	m.detach(s, detachedByFence)
	m.publishUndelayedWill(s)
	m.notifyOwnersChanged(s)
}

// catchUp applies fences and deadlines to one session now, in case the paged sweep or expiry has not
// reached it yet. It returns the session, or nil if it has ended.
func (m *machine) catchUp(client string) *session {
	s := m.sessions.byClient[client]
	if s == nil {
		return nil
	}
	if s.isFenced() {
		m.fenceSession(s)
	}
	if m.sessions.byClient[client] == s {
		m.expireSession(s)
	}
	return m.sessions.byClient[client]
}

// findUnswept finds the dead processes that are still to be swept.
func (m *machine) findUnswept() {
	m.outboxes.Targets(func(t *shoalpb.Target, _ int) bool {
		if m.processes.isDead(t) {
			m.processes.findOrAdd(t.Node, t.Boot)
		}
		return true
	})
	for _, p := range m.processes.byKey {
		if p.fenced && !p.kept {
			m.processes.unswept = append(m.processes.unswept, p)
		}
	}
	slices.SortFunc(m.processes.unswept, compareProcesses)
}
