package shard

import (
	"slices"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// A fenced process that may come back stays the owner of its sessions. They get nothing sent, and their Wills and expiry
// wait. Everything else that the process has here ends as with any fence, so nobody waits for it.

// isKept reports whether the owner of s is fenced, but may come back.
func (s *session) isKept() bool { return s.owner != nil && s.owner.kept }

// isSeated reports whether s is listed among the connected members of its Shared Subscriptions.
func (s *session) isSeated() bool { return s.owner != nil && !s.owner.kept }

// seemsConnected is what operators are told. A client whose node may come back has its connection until the grace ends, so a
// command must not take it for gone. A connector's session goes to another node at once.
func (s *session) seemsConnected() bool { return s.attached() || s.isKept() && s.connector() == nil }

// followOrigin applies a fence to the process that outlives it, if there is one. The shard may have missed earlier fences of
// the same node.
func (m *machine) followOrigin(n *shoalpb.NodeBoot) {
	if n.Origin == 0 {
		return
	}
	p := m.processes.findOrAdd(n.Node, n.Origin)
	for m.dropDeadOutboxEntry(p) { // it comes back without its transient subscribers' messages
	}
	if m.processes.setFenced(p, n.Kept); n.Kept {
		m.shares.BeginSweep()
		for _, s := range slices.Clone(p.conns) {
			m.endAllButOwner(s, p)
		}
		m.shares.EndSweep()
	}
	m.setKept(p, n.Kept)
}

// endAllButOwner removes the connections of p for which another connection of the client may wait. s may be nil.
func (m *machine) endAllButOwner(s *session, p *process) {
	switch {
	case s == nil || m.sessions.byClient[s.client] != s:
	case s.pendingBid() != nil:
		m.fenceSession(s)
	default:
		m.removeFormer(s, func(f former) bool { return f.process == p })
	}
}

// setKept sets process.kept, and updates all that follows from it.
func (m *machine) setKept(p *process, kept bool) {
	if p.kept == kept {
		return
	}
	p.kept = kept
	m.shares.BeginSweep()
	for _, s := range p.conns {
		if s == nil || s.owner != p {
			continue
		}
		m.touch(s)
		m.updateSeats(s)
		m.notifyOwnersChanged(s)
		switch {
		case kept:
			s.detachedAt = m.now.Clock
		case p.fenced:
			s.shortenWillDelay(m.now.Clock - s.detachedAt)
		case s.durable:
			s.stillSince = 0
			m.queues.Advance(m.handle(s), 0)
			m.notifyReady(s)
		}
	}
	m.shares.EndSweep()
}

// shortenWillDelay takes off the time for which the Will has waited during the grace.
func (s *session) shortenWillDelay(waitedMs uint64) {
	if w := s.will(); w.GetDelayS() > 0 {
		s.extra.will = proto.CloneOf(w) // checkpoints may still read it
		s.extra.will.DelayS -= uint32(min(waitedMs/1000, uint64(w.DelayS)))
	}
}

// takeFromKept ends the connection of a fenced process for good, because its client has connected anew. It returns the
// session, or nil if that has ended.
func (m *machine) takeFromKept(s *session) *session {
	if s == nil || !s.isKept() {
		return s
	}
	m.touch(s)
	m.endFencedOwner(s)
	m.endIfUnused(s)
	return m.sessions.byClient[s.client]
}
