package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// This file has the rules of plainBroker for each delivery with QoS 0. They hold for all connections, also those that have ended.

const (
	qos0IsFresh = "plain QoS 0 ends with its connection"
	qos0InOrder = "QoS 0 comes once and in order"
)

// liveStream is the deliveries without RETAIN of one speech. Each Subscription Identifier has its own copies.
type liveStream struct {
	speech
	identifier uint32
}

// doubt is a delivery with QoS 0 that needs an excuse.
type doubt struct {
	m  *word
	to *wire
	at time.Time
	// behind is the same or a later message of its liveStream that has come before it. If nil, m is older than the connection.
	behind *word
}

// noteLive records a delivery without RETAIN. The caller holds mu.
func (x *wire) noteLive(m *word, p *packet.Publish) {
	s, key := x.session, liveStream{speech: speech{m.topic, m.from}}
	if len(p.SubscriptionIDs) > 0 {
		key.identifier = slices.Min(p.SubscriptionIDs)
	}
	behind := s.newestLive[key]
	if behind == nil || behind.number < m.number {
		s.newestLive[key], behind = m, nil
	}
	if p.QoS == packet.QoS0 && !s.isOpaque && m.from != nil && (behind != nil || !m.retain && m.sent.Before(x.opened)) {
		x.b.doubts = append(x.b.doubts, doubt{m, x, time.Now(), behind})
	}
}

// judgeDoubts finds the deliveries with QoS 0 that have come twice, too late, or on a later connection. The caller holds mu.
func (b *plainBroker) judgeDoubts() (found []finding) {
	for _, d := range b.doubts {
		m, f := d.m, finding{promise: qos0InOrder, at: d.at, client: d.to.client, writer: d.m.writer()}
		switch {
		case m.isRepeated, b.mayBeSentAgain(m):
		case d.behind == m:
			f.text = fmt.Sprintf("gets %s twice", m)
		case d.behind == nil:
			if b.wasRoutedBefore(m, d.to) {
				f.promise, f.text = qos0IsFresh, fmt.Sprintf("gets %s, which was routed before it connected", m)
			}
		case qos0Overtakes.If(m.qos > packet.QoS0 && d.behind.qos == packet.QoS0 && b.w.wasFullDuring(period{m.lineBegan().Add(-spaceNewsTime), d.at})):
		case !servertest.QoS0HasOneConnection.If(d.behind.isRepeated):
			f.text = fmt.Sprintf("gets %s behind %s", m, d.behind)
		}
		if f.text != "" {
			found = append(found, f)
		}
	}
	return found
}

// lineBegan returns when the oldest message was sent that m had to wait behind. If that one was refused for lack of space, it
// waits for space until its node hears otherwise, which a partition may delay. The caller holds mu.
func (m *word) lineBegan() time.Time {
	if m.from == nil {
		return m.sent
	}
	for _, earlier := range m.from.said {
		if earlier.number < m.number && earlier.qos > packet.QoS0 && (earlier.acked.IsZero() || earlier.acked.After(m.sent)) {
			return earlier.sent
		}
	}
	return m.sent
}

// routedBy returns when a message has reached all sessions at the latest. The caller holds mu.
func (b *plainBroker) routedBy(m *word) time.Time {
	if m.taken.IsZero() {
		return never
	}
	return b.w.settledAfter(m.taken)
}

// wasRoutedBefore reports whether a message was certainly no longer on its way to the session when a connection began.
// The caller holds mu.
func (b *plainBroker) wasRoutedBefore(m *word, x *wire) bool {
	return b.routedBy(m).Before(x.opened) || m.qos == packet.QoS0 && slices.ContainsFunc(m.from.said, func(later *word) bool {
		// The session has stored that one, and QoS 1 does not overtake.
		return later.number > m.number && later.qos == packet.QoS1 && !later.isRepeated && !later.acked.IsZero() && later.acked.Before(x.opened) &&
			slices.ContainsFunc(x.session.matching(later.topic), func(sub *subscription) bool { return sub.owes(later) })
	})
}

// hasOutlived reports whether the publisher's connection, and so its node, lived until a message was routed. The caller holds mu.
func (b *plainBroker) hasOutlived(m *word) bool {
	return !m.from.isEnded || b.routedBy(m).Before(m.from.ended)
}

// noteClaim records that the node of a machine is back from a fence.
func (b *plainBroker) noteClaim(m *machine) {
	b.with(func() { b.claims[m] = append(b.claims[m], time.Now()) })
}

// mayBeSentAgain reports whether the publisher's node may have repeated a message when it was back from a fence. The caller holds mu.
func (b *plainBroker) mayBeSentAgain(m *word) bool {
	return servertest.ClaimRepeats.If(m.from != nil &&
		slices.ContainsFunc(b.claims[m.from.to.machine], func(at time.Time) bool { return at.After(m.sent) && !at.After(b.routedBy(m)) }) &&
		slices.ContainsFunc(b.topics[m.topic], func(value *word) bool { return value.retain && value.from == m.from && value.number <= m.number }))
}
