package shard

import (
	"slices"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/share"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file tracks the queues in which messages of Shared Subscriptions wait, so that the leader can
// have them moved to other members.

func (m *machine) memberLoad(s *session) mqtt.MemberLoad {
	l := m.queues.Limits(m.handle(s))
	sent := s.queue.Sent()
	return mqtt.MemberLoad{
		Unfinished: s.queue.Len(), Waiting: s.queue.Len() - sent, Window: s.queue.MemberWindow(), Sent: s.queue.SentHi(), Last: s.queue.EndSeq() - 1,
		HalfFull: 2*s.queue.Len() >= l.Messages || 2*s.queue.Bytes() >= l.Bytes,
	}
}

// updateShareBacklog must follow each change of s. It records whether other members could get some of its entries.
func (m *machine) updateShareBacklog(s *session, x backlog.Touched) {
	if x.Renewed {
		m.hints.shares.ForgetUnsent(s)
	}
	if x.Renewed || x.Regrouped || m.hints.shares.HasScans() && s.queue.Len() == 0 {
		m.scanShared(s)
	}
	if !x.Unknown && x.Share == "" || s.attached() && !m.rules.RelievesConnected || !s.durable {
		return
	}
	load := m.memberLoad(s)
	crowded := s.attached() && load.IsCrowded()
	if (load.Waiting == 0 && !crowded || !m.mayHaveShared(s)) && m.roleOf(s) != backlog.Leftover {
		return
	}
	if m.hints.shares.NoteUnsent(s, x); m.eff != nil && (crowded || !s.attached()) { // other members may catch up without help
		m.eff.Stranded = true
	}
}

func (m *machine) mayHaveShared(s *session) bool {
	return s.subs.haveShared() || len(s.queue.TailShares()) > 0 || m.rules.SafeMoves && len(m.hints.shares.Left(s)) > 0
}

func (m *machine) scanShared(s *session) { m.hints.shares.Scan(s, m.handle(s), s.owner != nil) }

// applyRelieve passes messages of a member to other members.
func (m *machine) applyRelieve(c *shoalpb.Relieve) {
	s := m.sessions.byClient[c.Client]
	if s == nil || s.attached() && !m.rules.RelievesConnected {
		return
	}
	if m.roleOf(s) == backlog.Leftover {
		m.relieveLeftover(s, c)
		return
	}
	if c.Sent {
		m.redispatchSent(s, c.Share, int(c.Limit))
		m.scanShared(s)
		return
	}
	if left, all := m.redispatchUnsent(s, []string{c.Share}, int(c.Limit), c.Refused); all {
		m.hints.shares.NoteRelieved(s, m.handle(s), c.Share, left)
		m.scanShared(s)
		m.queues.ReachIntoTail(m.handle(s), c.Share, int(c.Limit))
	}
}

// MemberBacklog is a queue that may have unsent messages of a Shared Subscription.
type MemberBacklog struct {
	Client, Share string
	Attached      bool
	// Refused: other members have passed all of these messages on; of a leftover session, the first.
	Refused bool
	// Waiting counts all unsent messages in the head of the queue. Queued counts all messages of a leftover session.
	Waiting, Queued int
	// Left: the session is no member any more.
	Left bool
	// Barred: its access rules deny all of these messages.
	Barred bool
	// Leftover: it only keeps the messages of a member that left at the time Since. Mixed says that
	// those of other Shared Subscriptions wait behind these.
	Leftover, Mixed bool
	Since           uint64
}

// MemberBacklogs visits the backlogs of members, in no order.
func (m *machine) MemberBacklogs(yield func(MemberBacklog) bool) {
	for s, shares := range m.hints.shares.Unsent() {
		if !m.backlogsOf(s, shares, yield) {
			return
		}
	}
}

// backlogsOf visits the backlogs of one session. It returns false if yield does.
func (m *machine) backlogsOf(s *session, shares share.Unsent, yield func(MemberBacklog) bool) bool {
	if m.roleOf(s) == backlog.Leftover {
		b, ok := m.leftoverBacklog(s)
		return !ok || yield(b)
	}
	if s.queue.Unsent() == 0 {
		return true
	}
	stops := func(share string, refused bool) bool {
		_, isMember := s.subs.find(share)
		return !yield(MemberBacklog{
			Client: s.client, Share: share, Attached: s.attached(), Refused: refused, Waiting: s.queue.Unsent(), Left: !isMember, Barred: m.shares.IsBarred(share, s.client),
		})
	}
	for share, fresh := range shares {
		if stops(share, !fresh) {
			return false
		}
	}
	if shares != nil {
		return true
	}
	for _, sub := range s.subs.shared() {
		if stops(sub.filter.name, false) {
			return false
		}
	}
	left := m.hints.shares.Left(s)
	if !m.rules.SafeMoves {
		left = m.handle(s).LeftShares()
	}
	return !slices.ContainsFunc(left, func(share string) bool { return !s.subs.Has(share) && stops(share, false) })
}

// HeldMessages are the results of HeldOffline.
type HeldMessages = share.Held

// HeldOffline visits, in no order, what sessions hold that have been offline for offlineHoldMs at the time now.
func (m *machine) HeldOffline(now uint64, yield func(HeldMessages) bool) {
	for s, h := range m.hints.shares.Held {
		if m.rules.SafeMoves && !s.mayHaveConnection() && now >= s.detachedAt+offlineHoldMs && !yield(h) {
			return
		}
	}
}

// MemberLoads visits the connected members that have had a backlog, in no order. shares visits the Shared Subscriptions
// of the member that have QoS 1 or 2.
func (m *machine) MemberLoads(yield func(client string, load mqtt.MemberLoad, shares func(func(string) bool))) {
	for s := range m.hints.shares.Unsent() {
		if !s.attached() {
			continue
		}
		yield(s.client, m.memberLoad(s), func(yield func(string) bool) {
			for _, sub := range s.subs.shared() {
				if sub.options.qos() > 0 && !m.shares.Yields(sub.filter.name, s.client) && !yield(sub.filter.name) {
					return
				}
			}
		})
	}
}
