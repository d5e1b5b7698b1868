package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// This file has the rule of plainBroker for the deliveries with QoS 0 that never come. Each needs a reason that follows from the
// packets and the faults. A counter of drops is none.

const notWithoutNeed = "nothing is dropped without need"

const (
	// socketBytes is what a socket of the virtual network holds, and outputBytes the least that a node keeps behind it.
	socketBytes, outputBytes = 1 << 20, 1 << 20
	// passTime is how long a message may take to its subscriber's node and wait there for earlier ones, if there is no fault.
	passTime = 2 * time.Second
)

// arrival is a message that a connection has read.
type arrival struct {
	m  *word
	at time.Time
	// due is since when it can have waited in the queue. It is zero if it has come with QoS 0.
	due time.Time
}

// judgeDrops finds the messages that connections, open or ended, should have got with QoS 0. The caller holds mu.
func (b *plainBroker) judgeDrops() (found []finding) {
	for _, x := range b.wires {
		if s := x.session; !s.isOpaque {
			for name, words := range b.topics {
				subs := s.matching(name)
				for _, m := range words {
					if x.lacksQoS0(m, subs) && !b.mayDropQoS0(x, m) {
						found = append(found, finding{notWithoutNeed, fmt.Sprintf("never gets %s with QoS 0", m), m.sent, x.client, m.writer()})
					}
				}
			}
		}
	}
	return found
}

// lacksQoS0 reports whether a message that was published while x was open has not come, although it is for subs with QoS 0.
func (x *wire) lacksQoS0(m *word, subs []*subscription) bool {
	return len(subs) > 0 && m.from != nil && m.sent.After(x.accepted) && !x.session.got[m] && (m.qos == packet.QoS0 || !m.acked.IsZero()) &&
		slices.ContainsFunc(subs, func(s *subscription) bool { return !s.held.IsZero() && m.number > s.since }) &&
		!slices.ContainsFunc(subs, func(s *subscription) bool { return min(s.qos, m.qos) > packet.QoS0 })
}

// mayDropQoS0 reports whether there is a reason why x does not get a message. The caller holds mu.
func (b *plainBroker) mayDropQoS0(x *wire, m *word) bool {
	if servertest.QueueOverflows.If(m.mayExpire) || qos0NeedsConnection.If(m.taken.IsZero()) { // its publisher has not got all answers
		return true
	}
	way := period{m.sent, m.taken.Add(passTime)}
	wait := period{m.sent, x.caughtUp(way.to)}
	switch {
	case qos0NeedsConnection.If(m.from.isEnded && m.from.ended.Before(way.to) || x.isEnded && !x.hasReadUpTo(way.to)):
	case servertest.QoS0IsDropped.If(!b.w.wasCalm(way)):
	case slowReaderMisses.If((x.hasLapse(wait) || x.roundTrip > 0) && x.unread(wait) >= outputBytes): // a socket carries only so much in a round trip
	case qos0GivesWay.If(x.isLimited && (x.hasLapse(wait) || x.unread(wait) >= socketBytes) && b.mayFill(x.session, wait)):
	default:
		return false
	}
	return true
}

// hasReadUpTo reports whether an ended connection had caught up with a time: it has got a later message, and all earlier ones of its queue.
func (x *wire) hasReadUpTo(t time.Time) bool {
	return slices.ContainsFunc(x.arrivals, func(a arrival) bool { return a.m.sent.After(t) }) &&
		!x.b.getsLater(x.session, x.ended, func(a arrival) bool { return a.m.sent.Before(t) })
}

// caughtUp returns when a connection had read all that was sent before a time, and at least that time.
func (x *wire) caughtUp(t time.Time) time.Time {
	for _, a := range slices.Backward(x.arrivals) {
		if a.m.sent.Before(t) {
			return latest(a.at, t)
		}
	}
	return t
}

// hasLapse reports whether the client has not read at once in a period, or so shortly before that its node cannot know better.
func (x *wire) hasLapse(during period) bool {
	return slices.ContainsFunc(x.lapses, period{during.from.Add(-passTime), during.to}.overlaps)
}

// unread returns the size of the messages that were sent before the end of a period, and read after its beginning.
func (x *wire) unread(during period) (bytes int) {
	for _, a := range x.arrivals {
		if a.m.sent.Before(during.to) && a.at.After(during.from) {
			bytes += a.m.bytes
		}
	}
	return bytes
}

// mayFill reports whether the small queue of a session may have been about to fill in a period. A node has to look ahead,
// because it cannot take back what is in a socket, and for this queue that is a single message. The caller holds mu.
func (b *plainBroker) mayFill(s *plainSession, during period) bool {
	q := b.queueOf(s)
	q.limit = 1
	return q.mayBeFull(during, func(*word) bool { return false })
}

// noteLapse records that the client reads slowly or not at all for some time from now on.
func (x *wire) noteLapse(span time.Duration) {
	x.b.with(func() { x.lapses = append(x.lapses, period{time.Now(), time.Now().Add(span)}) })
}

// wasCalm reports whether there was no fault and no election in a period.
func (w *world) wasCalm(p period) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, t := range w.calmTimes {
		if t.After(p.from) && t.Sub(p.from) <= patience {
			p.from = t
		}
	}
	return !p.from.Before(p.to)
}
