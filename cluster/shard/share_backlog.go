package shard

import (
	"slices"

	mqtt "github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file tracks the queues in which messages of Shared Subscriptions wait, so that the leader can
// have them moved to other members.

// backlogShares has the Shared Subscriptions of which a queue may have unsent entries; nil if they are
// not known. The value is false if all those entries were passed on by other members.
type backlogShares map[string]bool

// noteShareBacklog records that a session may have entries of a Shared Subscription that other members
// could get instead. If share is "", they may be of any of its Shared Subscriptions.
func (m *machine) noteShareBacklog(s *session, share string) {
	if s.attached() && !m.rules.RelievesConnected || !s.durable {
		return
	}
	load := m.memberLoad(s)
	crowded := s.attached() && load.IsCrowded()
	if (load.Waiting == 0 && !crowded || !s.subs.haveShared() && len(s.tail().shares()) == 0) && !m.isLeftover(s) {
		return
	}
	if shares, known := m.shareBacklogs[s]; !known || share == "" {
		m.shareBacklogs[s] = nil
	} else if shares != nil {
		shares[share] = true
	}
	if m.eff != nil && (crowded || !s.attached()) { // other members may catch up without help
		m.eff.Stranded = true
	}
}

func (m *machine) memberLoad(s *session) mqtt.MemberLoad {
	l := m.limitsOf(s)
	sent, _ := s.queue.Sent()
	return mqtt.MemberLoad{
		Unfinished: s.queued(), Waiting: s.queued() - sent, Window: int(s.window), Sent: s.queue.SentHi, Last: s.endSeq() - 1,
		HalfFull: 2*s.queued() >= l.messages || 2*s.queuedBytes() >= l.bytes,
	}
}

// applyRelieve passes unsent messages of a member to other members.
func (m *machine) applyRelieve(c *shoalpb.Relieve) {
	s := m.sessions.byClient[c.Client]
	if s == nil || s.attached() && !m.rules.RelievesConnected {
		return
	}
	if m.isLeftover(s) {
		m.relieveLeftover(s, c)
		return
	}
	left, all := m.redispatchUnsent(s, []string{c.Share}, int(c.Limit), c.Refused)
	m.updateBlocking(s)
	known := m.shareBacklogs[s]
	for _, mark := range s.tail().shares() {
		if mark.Share != c.Share && (known == nil || known[mark.Share]) {
			left[mark.Share] = true
		}
	}
	switch {
	case !all:
		return
	case len(left) == 0 && !s.attached():
		delete(m.shareBacklogs, s)
	default: // otherwise the leader would propose the same again, as long as a member is connected
		m.shareBacklogs[s] = left
	}
	m.reachIntoTail(s, c)
}

// Stranded visits, in no order, detached sessions that may have unsent messages of a Shared
// Subscription. Connected members could get these messages instead: see Relieve.
func (m *machine) Stranded(yield func(client, share string) bool) {
	for b := range m.MemberBacklogs {
		if !b.Attached && !b.Refused && !yield(b.Client, b.Share) {
			return
		}
	}
}

// MemberBacklog is a queue that may have unsent messages of a Shared Subscription.
type MemberBacklog struct {
	Client, Share string
	Attached      bool
	// Refused: other members have passed all of these messages on.
	Refused bool
	// Waiting counts all unsent messages in the head of the queue.
	Waiting int
	// Left: the session is no member any more.
	Left bool
	// Leftover: it only keeps the messages of a member that left at the time Since. Mixed says that
	// those of other Shared Subscriptions wait behind these.
	Leftover, Mixed bool
	Since           uint64
}

// MemberBacklogs visits the backlogs of members, in no order.
func (m *machine) MemberBacklogs(yield func(MemberBacklog) bool) {
	for s, shares := range m.shareBacklogs {
		if !m.backlogsOf(s, shares, yield) {
			return
		}
	}
}

// backlogsOf visits the backlogs of one session. It returns false if yield does.
func (m *machine) backlogsOf(s *session, shares backlogShares, yield func(MemberBacklog) bool) bool {
	if m.isLeftover(s) {
		b, ok := m.leftoverBacklog(s)
		return !ok || yield(b)
	}
	if s.unsent() == 0 {
		return true
	}
	stops := func(share string, refused bool) bool {
		_, isMember := s.subs.find(share)
		return !yield(MemberBacklog{Client: s.client, Share: share, Attached: s.attached(), Refused: refused, Waiting: s.unsent(), Left: !isMember})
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
	return !slices.ContainsFunc(s.leftShares(), func(share string) bool { return stops(share, false) })
}

// MemberLoads visits the connected members that have had a backlog, in no order. shares visits the Shared Subscriptions
// of the member.
func (m *machine) MemberLoads(yield func(client string, load mqtt.MemberLoad, shares func(func(string) bool))) {
	for s := range m.shareBacklogs {
		if !s.attached() {
			continue
		}
		yield(s.client, m.memberLoad(s), func(yield func(string) bool) {
			for _, sub := range s.subs.shared() {
				if !yield(sub.filter.name) {
					return
				}
			}
		})
	}
}
