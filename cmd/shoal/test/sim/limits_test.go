package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// This file decides whether a full queue excuses a loss, a rejection or a wait. It does so only if messages of QoS 1 and 2
// alone could have filled that queue, which follows from the clients' packets and not from a counter of the cluster.

const qos0IsFree = "only acknowledged messages fill a queue"

// period is a time with both of its ends.
type period struct{ from, to time.Time }

func (p period) overlaps(other period) bool {
	return !p.from.After(other.to) && !other.from.After(p.to)
}

// stay is the longest time for which a message may have been in a queue, and how many entries it may have had there.
type stay struct {
	period
	copies int
}

// smallQueue has the messages of QoS 1 and 2 that were meant for a queue with a limit.
type smallQueue struct {
	limit int
	stays map[*word]stay
}

// mayBeFull reports whether the queue may have reached its limit in a period. It leaves out the messages for which skip is true.
func (q smallQueue) mayBeFull(during period, skip func(*word) bool) bool {
	type change struct {
		at time.Time
		by int
	}
	var changes []change
	for m, s := range q.stays {
		if s.overlaps(during) && !skip(m) {
			changes = append(changes, change{latest(s.from, during.from), s.copies}, change{s.to, -s.copies})
		}
	}
	slices.SortFunc(changes, func(a, b change) int { return cmp.Or(a.at.Compare(b.at), b.by-a.by) })
	length := 0
	return slices.ContainsFunc(changes, func(c change) bool { length += c.by; return length >= q.limit })
}

// mayDrop reports whether the queue may have been full while a message was on its way into it, or in it.
func (q smallQueue) mayDrop(m *word) bool {
	s, ok := q.stays[m]
	return ok && q.mayBeFull(s.period, func(*word) bool { return false })
}

// mayHoldBack reports whether the queue may have been full while the publisher of a message waited for its answer.
func (q smallQueue) mayHoldBack(m *word) bool {
	return q.mayBeFull(period{m.sent, m.heldBack}, func(other *word) bool { // these wait behind it
		return other.from == m.from && other.number >= m.number && !other.isRepeated && (other.acked.IsZero() || other.acked.After(m.heldBack))
	})
}

// queueOf returns the queue of a session of limitedPort. The caller holds mu.
func (b *plainBroker) queueOf(s *plainSession) smallQueue {
	q := smallQueue{limitedQueue, map[*word]stay{}}
	var words []*word
	for name, all := range b.topics {
		if slices.ContainsFunc(s.matching(name), func(sub *subscription) bool { return sub.qos > packet.QoS0 }) {
			words = append(words, all...)
		}
	}
	slices.SortFunc(words, func(a, b *word) int { return b.number - a.number })
	overtaken := map[string]time.Time{} // by publisher, when the client first finished a later message
	for _, m := range slices.Compact(words) {
		if m.qos == packet.QoS0 {
			continue
		}
		x, r := stay{period{m.sent, never}, b.copiesOf(m)}, s.receipts[m]
		switch next, isOvertaken := overtaken[m.writer()]; {
		case r != nil && !r.finished.IsZero():
			x.to, x.copies = b.w.settledAfter(r.finished), max(x.copies, r.copies)
			if !isOvertaken || r.finished.Before(next) {
				overtaken[m.writer()] = r.finished
			}
		case r != nil:
		case !b.w.dropsOldest(): // it has never entered the queue
			x.to, x.copies = b.routedBy(m), 0
		case isOvertaken:
			x.to = latest(b.routedBy(m), b.w.settledAfter(next))
		}
		q.stays[m] = x
	}
	return q
}

func isAuto(policy string) bool { return policy == "" || policy == "auto" }

// dropsOldest reports whether a queue does so at a limit of its own.
func (s settings) dropsOldest() bool { return isAuto(s.overflow) || s.overflow == "drop-oldest" }

// copiesOf returns how often a message may have been routed. The caller holds mu.
func (b *plainBroker) copiesOf(m *word) int {
	if b.mayBeSentAgain(m) {
		return m.sends + 1
	}
	return m.sends
}

// mayOverflow returns whether the queue of a session may have dropped a message. The caller holds mu, also for the result.
func (b *plainBroker) mayOverflow(s *plainSession) func(*word) bool {
	findsDisksFull := func(m *word) bool { return b.w.dropsInShortage() && b.w.mayBeShortAt(b.routedBy(m)) }
	if !s.wire.isLimited || b.w.overflow == "block" {
		return findsDisksFull
	}
	q := b.queueOf(s)
	return func(m *word) bool { return q.mayDrop(m) || findsDisksFull(m) }
}

const possibleShortages = "possible shortages"

// noteShortage records that all queues may lack room from now on. The caller has computed that from what clients have sent.
func (w *world) noteShortage(why string) {
	since := time.Now().Add(-grace) // a Will or a message of QoS 2 enters its queues after it is owed
	w.Note("%s", why)
	w.Count(possibleShortages)
	w.shortSince.Store(&since)
	if w.dropsInShortage() {
		w.ledger.MayDropSince(since)
	}
}

func (w *world) mayBeShort() bool { return w.shortSince.Load() != nil }

func (w *world) mayBeShortAt(t time.Time) bool {
	since := w.shortSince.Load()
	return since != nil && t.After(*since)
}

// dropsInShortage reports whether the scenario has chosen a policy that drops new messages. reject does where it cannot refuse.
func (s settings) dropsInShortage() bool { return s.overflow == "drop-new" || s.overflow == "reject" }

// letsPublishersWait reports whether a publisher waits at a stop, with any version of MQTT.
func (s settings) letsPublishersWait() bool { return isAuto(s.overflow) || s.overflow == "block" }

// mayStopPublishers reports whether a shortage may refuse any publisher, or let it wait.
func (w *world) mayStopPublishers() bool {
	return w.mayBeShort() && w.overflow != "drop-oldest" && w.overflow != "drop-new"
}

// noteHeldBack records that a publisher was rejected, or has waited for longer than a cluster without full queues may take.
func (b *plainBroker) noteHeldBack(p *packet.Publish) {
	b.with(func() {
		if m := b.words[b.keyOf(p)]; m.heldBack.IsZero() {
			m.heldBack, b.heldBack = time.Now(), append(b.heldBack, m)
		}
	})
}

// judgeHeldBack finds the publishers that were rejected or blocked without a full queue. The caller holds mu.
func (b *plainBroker) judgeHeldBack() (found []finding) {
	queues := slices.Clone(b.otherQueues)
	for _, s := range b.sessions {
		if s.wire.isLimited && len(b.heldBack) > 0 {
			queues = append(queues, b.queueOf(s))
		}
	}
	for _, m := range b.heldBack {
		isFull := slices.ContainsFunc(queues, func(q smallQueue) bool { return q.hasWriter(m.writer()) && q.mayHoldBack(m) })
		isFull = isFull || b.w.mayStopPublishers() && b.w.mayBeShortAt(m.heldBack)
		if !servertest.QueueOverflows.If(isFull) && !fullDiskRefuses.If(b.w.wasFullDuring(period{m.sent.Add(-grace), m.heldBack})) {
			found = append(found, finding{qos0IsFree, fmt.Sprintf("has sent %s, and is rejected or blocked without a full queue", m), m.heldBack, m.writer(), ""})
		}
	}
	return found
}

// hasWriter reports whether a client publishes for the queue.
func (q smallQueue) hasWriter(client string) bool {
	for m := range q.stays {
		if m.writer() == client {
			return true
		}
	}
	return false
}
