package shard

import (
	"slices"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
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
		m.noteShareEntries(s)
		return
	}
	if left, all := m.redispatchUnsent(s, []string{c.Share}, int(c.Limit), c.Refused); all {
		m.noteRelieved(s, c.Share, left)
		m.noteShareEntries(s)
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
	for s, shares := range m.hints.shareBacklogs {
		if !m.backlogsOf(s, shares, yield) {
			return
		}
	}
}

// backlogsOf visits the backlogs of one session. It returns false if yield does.
func (m *machine) backlogsOf(s *session, shares backlogShares, yield func(MemberBacklog) bool) bool {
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
			Client: s.client, Share: share, Attached: s.attached(), Refused: refused, Waiting: s.queue.Unsent(), Left: !isMember, Barred: s.isBarredFrom(share),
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
	left := m.hints.shareEntries[s].left
	if !m.rules.SafeMoves {
		left = m.handle(s).LeftShares()
	}
	return !slices.ContainsFunc(left, func(share string) bool { return !s.subs.Has(share) && stops(share, false) })
}

// HeldMessages are messages of a Shared Subscription that a session may have been sent before it went offline.
type HeldMessages struct {
	Client, Share string
	// QoS1 may go to other members, with Relieve.Sent. QoS2 never may ([MQTT-4.8.2-4]).
	QoS1, QoS2 int
}

// HeldOffline visits, in no order, what sessions hold that have been offline for offlineHoldMs at the time now.
func (m *machine) HeldOffline(now uint64, yield func(HeldMessages) bool) {
	for s, entries := range m.hints.shareEntries {
		if !m.rules.SafeMoves || s.owner != nil || s.pendingBid() != nil || now < s.detachedAt+offlineHoldMs {
			continue
		}
		for _, h := range entries.held {
			if !yield(h) {
				return
			}
		}
	}
}

// MemberLoads visits the connected members that have had a backlog, in no order. shares visits the Shared Subscriptions
// of the member that have QoS 1 or 2.
func (m *machine) MemberLoads(yield func(client string, load mqtt.MemberLoad, shares func(func(string) bool))) {
	for s := range m.hints.shareBacklogs {
		if !s.attached() {
			continue
		}
		yield(s.client, m.memberLoad(s), func(yield func(string) bool) {
			for _, sub := range s.subs.shared() {
				if sub.options.qos() > 0 && !m.yields(sub) && !yield(sub.filter.name) {
					return
				}
			}
		})
	}
}
