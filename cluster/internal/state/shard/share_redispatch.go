package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/due"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/share"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file passes messages of Shared Subscriptions from the queue of one member to another
// member.

// someTransient stands for transient members in Pick.Passed, which names only durable ones.
const someTransient = ""

// offlineHoldMs is how long a member may be offline until others get what it was sent with QoS 1. That is time for a restart.
const offlineHoldMs = 30_000

// PickOf returns the pick for the text in a Delivery's Share. It selects a single member.
func PickOf(text string) *shoalpb.Pick { return queue.PickOf(text) }

// PassedBy returns the pick for another member than client. It returns nil if too many
// members have passed the message on: then nobody gets it.
func PassedBy(client string, p *shoalpb.Pick) *shoalpb.Pick { return queue.PassedBy(client, p) }

// Without returns the pick for another target than t, which has no member that may receive
// the message. It returns nil if too many targets have been excluded: then nobody gets it.
func Without(t *shoalpb.Target, p *shoalpb.Pick) *shoalpb.Pick { return queue.Without(t, p) }

// MayReplace reports whether another member may get a message that was published with qos, if
// the process with the member that was picked is dead. With QoS 2 only if the message was not
// sent to the process ([MQTT-4.8.2-5]).
func MayReplace(p *shoalpb.Pick, qos uint8, sent bool) bool {
	return !sent || qos == 1 || p.Qos == 1
}

// pickOfEntry returns the pick with which an entry of s looks for another member.
func (m *machine) pickOfEntry(s *session, r *queue.Ref) *shoalpb.Pick {
	p := queue.PickOf(r.From.Share)
	p.Stored = m.rules.SafeMoves && r.Flag.QoS() > 0
	if p.Stored && m.rules.MovesDropNothing {
		p.Owner, p.Policy = m.payerOf(s).User, s.queue.Policy()
	}
	return p
}

// redispatchEntry makes the queue entry seq due for another member, if it came through a Shared
// Subscription. An entry that was never sent can always be passed on. One that may have
// been sent is passed on with QoS 1, but never with QoS 2 ([MQTT-4.8.2-4], [MQTT-4.8.2-5]).
// It reports whether the entry has left the queue.
func (m *machine) redispatchEntry(s *session, seq uint64, r *queue.Ref) bool {
	if !r.From.IsShared() || seq <= s.queue.SentHi() && r.Flag.QoS() != 1 || r.Body.IsExpired(m.now.Clock) {
		return false
	}
	b, p := r.Body, m.pickOfEntry(s, r)
	if m.shares.IsBarred(p.Share, s.client) { // without a home, offline members take it too. Those who refused it may have the right now
		p.Passed, p.RulesEdit = nil, 0
	} else if p.Stored && s.durable && m.roleOf(s) != backlog.Leftover { // a session that ends is not durable any more
		p.Home = homeOf(s, r)
	}
	m.addDue(&due.Message{Body: m.useBody(&b, nil), Pick: p})
	m.queues.Finish(m.handle(s), seq, backlog.PassedOn)
	return true
}

// redispatchUnsent redispatches up to limit entries of s that came through one of these Shared
// Subscriptions and were never sent. Entries that other members have passed on could come back, so they
// stay unless refused is set. left has the Shared Subscriptions of the entries that stay; it is
// complete only if all is set.
func (m *machine) redispatchUnsent(s *session, shares []string, limit int, refused bool) (left share.Unsent, all bool) {
	selected := make(map[string]bool, len(shares))
	for _, share := range shares {
		selected[share] = true
	}
	left, all = share.Unsent{}, true
	for seq := s.queue.SentHi(); ; {
		var r *queue.Ref
		if seq, r = s.queue.Next(seq+1, true); r == nil {
			break
		}
		if !refused && r.From.WasPassed() {
			if share := r.From.ShareName(); !left[share] {
				left[share] = false
			}
			continue
		}
		if limit == 0 {
			all = false
			break
		}
		if share := r.From.ShareName(); !selected[share] {
			left[share] = true
			continue
		}
		if m.redispatchEntry(s, seq, r) {
			limit--
		} else if s.queue.HasTail() || m.roleOf(s) == backlog.Leftover { // it has expired, and would hold up the others
			m.queues.DropUnsent(m.handle(s), seq)
		}
	}
	m.queues.CloseHoles(m.handle(s))
	return left, all
}

// redispatchSent redispatches up to limit entries of a Shared Subscription that s may have been sent with QoS 1, if it
// has been offline for offlineHoldMs.
func (m *machine) redispatchSent(s *session, share string, limit int) {
	if s.owner != nil || s.pendingBid() != nil || m.now.Clock < s.detachedAt+offlineHoldMs {
		return
	}
	for seq, r := s.queue.Next(0, true); r != nil && seq <= s.queue.SentHi() && limit > 0; seq, r = s.queue.Next(seq+1, true) {
		if r.Flag.QoS() != 1 || r.From.ShareName() != share {
			continue
		}
		if limit--; !m.redispatchEntry(s, seq, r) {
			m.queues.Lose(m.handle(s), seq, loss.Expired)
		}
	}
}

// finishForbidden finishes an entry that the access rules forbid its client to receive, or whose Shared Subscription
// the client has left. An entry of a Shared Subscription goes to another member, unless it has QoS 2 and a former
// connection may have sent it ([MQTT-4.8.2-4]). edit is that of sharemove.Under.
func (m *machine) finishForbidden(s *session, seq uint64, r *queue.Ref, edit uint64) {
	h := m.handle(s)
	begun := r.Flag.QoS() == 2 && (seq <= s.queue.OpenSentHi() || r.Flag&queue.Released != 0)
	if !r.From.IsShared() || begun || r.Body.IsExpired(m.now.Clock) {
		if m.rules.CountsExpiredPassed && !begun && r.Body.IsExpired(m.now.Clock) {
			m.queues.Lose(h, seq, loss.Expired)
		} else {
			m.queues.Finish(h, seq, backlog.Acked)
		}
		return
	}
	b, p := r.Body, m.pickOfEntry(s, r)
	if !m.rules.LeaversMayReturn || !h.HasLeft(r.From) {
		p = queue.PassedBy(s.client, sharemove.Under(edit, p))
	} else if p.Stored && !r.From.WasPassed() { // it may be forbidden, so it comes back only once
		p.Home = homeOf(s, r)
		p.Home.Passed = true
	}
	m.redispatch(&b, nil, p, b.QoS)
	m.queues.Finish(h, seq, backlog.PassedOn)
}

// redispatch makes a message due for another member of the Shared Subscription in p. If p
// is nil (too many members have passed the message on) or the QoS is 0, the message is
// dropped and counted. message is nil if it was evicted from memory; then *b is its body.
func (m *machine) redispatch(b **body.Body, message *shoalpb.Message, p *shoalpb.Pick, qos uint8) {
	if p == nil || qos == 0 {
		m.loseOne("", loss.NoMember)
		return
	}
	m.addDue(&due.Message{Body: m.useBody(b, message), Pick: sharemove.Again(p)})
}
