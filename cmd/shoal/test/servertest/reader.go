package servertest

import (
	"fmt"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

// Reader is what one subscription has got, or all members of a Shared Subscription, or a connector's target.
// The exported fields are immutable, and the ledger's mu guards the others.
type Reader struct {
	Name   string
	Filter string
	QoS    packet.QoS
	Shared bool // it has no order
	Lossy  bool // it may miss any message: its queue is small, or a member is transient

	ledger   *Ledger
	members  []string
	isClean  bool      // it has no stored queue
	from     int       // the number of the first message after its SUBACK, 0 before
	since    time.Time // its SUBACK
	hasEnded bool      // it was transient, and its connection has ended
	receipts []receipt // by the number of the message
	count    int       // of different messages
	last     map[stream]int

	lacksRoomAside bool
}

type receipt struct {
	first      time.Duration // since the history began
	hasArrived bool
	wasLive    bool // it has come without RETAIN
	isSetAside bool
}

// stream is messages that have an order. With QoS 0 they share the connections of both clients.
type stream struct {
	*Source
	from, to *Conn
}

// NewReader adds a reader, to which nothing is owed before Subscribed.
func (l *Ledger) NewReader(r Reader) *Reader {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.ledger, r.last = l, map[stream]int{}
	l.readers = append(l.readers, &r)
	return &r
}

func (r *Reader) locked(f func()) {
	r.ledger.mu.Lock()
	defer r.ledger.mu.Unlock()
	f()
}

// Subscribed records a SUBACK. Only the first one counts.
func (r *Reader) Subscribed() {
	r.locked(func() {
		if r.from == 0 {
			r.from, r.since = len(r.ledger.messages)+1, time.Now()
		}
	})
}

// WasSubscribed reports whether the reader had its SUBACK at a time.
func (r *Reader) WasSubscribed(at time.Time) (was bool) {
	r.locked(func() { was = r.from > 0 && !r.since.After(at) })
	return was
}

// SetAside records that a connector's target has rejected a message, which so loses its place in the order.
func (r *Reader) SetAside(m *Message) { r.locked(func() { r.receipt(m).isSetAside = true }) }

// LacksRoomAside records that the connector has said that it drops rejected messages. From then on they may be missing.
func (r *Reader) LacksRoomAside() { r.locked(func() { r.lacksRoomAside = true }) }

// Received records a delivery, and checks all that can be known at once. c is nil if the order of QoS 0 has to hold
// across connections too.
func (r *Reader) Received(c *Conn, p *packet.Publish) {
	client := r.Name
	if c != nil {
		client = c.Client
	}
	if m := r.ledger.Find(client, p); m != nil {
		r.locked(func() {
			if promise, how := r.take(m, p, c); promise != "" {
				r.ledger.history.ViolateAt(promise, time.Now(), []string{client, m.Publisher}, "%s gets %s %s", r.Name, m, how)
			}
		})
	}
}

// take records a delivery, and returns the promise that it breaks, if any.
func (r *Reader) take(m *Message, p *packet.Publish, to *Conn) (promise, how string) {
	got := r.receipt(m)
	before := *got
	if got.wasLive = got.wasLive || !p.Retain; !got.hasArrived {
		got.hasArrived, got.first = true, time.Since(r.ledger.history.began)
		r.count++
	}
	// A node cannot tell the repeat of a QoS 1 message from a new one.
	hasCopies := qos1IsRepeated.If(m.QoS == packet.QoS1 && m.isRepeated)
	switch {
	case !r.matches(m) || p.QoS != min(m.QoS, r.QoS):
		return Protocol, fmt.Sprintf("with QoS %d, for %s with QoS %d", p.QoS, r.Filter, r.QoS)
	case p.Retain && !m.Retain:
		return Protocol, "with RETAIN"
	case replayRepeats.If(p.Retain):
		return "", ""
	case before.wasLive && p.QoS != packet.QoS1 && !hasCopies:
		return ExactlyOnce, "again, first at " + r.ledger.history.Clock(r.arrival(m))
	case qos1IsRepeated.If(before.wasLive), SharedHasNoOrder.If(r.Shared), willComesLate.If(m.IsWill), rejectedIsSetAside.If(got.isSetAside):
		return "", ""
	case hasCopies && (before.hasArrived || !r.covers(m)): // the first copy came with RETAIN, or before the subscription
		return "", ""
	case QoS0HasOneConnection.If(p.QoS == packet.QoS0 && m.isRepeated): // it belongs to no single connection
		return "", ""
	}
	s := stream{Source: m.Source}
	if QoS0HasOneConnection.If(p.QoS == packet.QoS0) {
		s.from, s.to = m.via, to
	}
	if r.isOvertaken(m, s) {
		return InOrder, fmt.Sprintf("after #%d", r.last[s])
	}
	r.last[s] = max(r.last[s], m.Number)
	return "", ""
}

func (r *Reader) isOvertaken(m *Message, s stream) bool {
	return r.last[s] > max(m.Number, m.mayFollow)
}

func (r *Reader) receipt(m *Message) *receipt {
	if lacks := m.Number + 1 - len(r.receipts); lacks > 0 {
		r.receipts = append(r.receipts, make([]receipt, lacks)...)
	}
	return &r.receipts[m.Number]
}

func (r *Reader) has(m *Message) bool {
	return m.Number < len(r.receipts) && r.receipts[m.Number].hasArrived
}

func (r *Reader) arrival(m *Message) time.Time { return r.ledger.history.began.Add(r.receipt(m).first) }

func (r *Reader) matches(m *Message) bool { return topic.MatchOne(r.Filter, m.Topic) }

// covers reports whether a message was sent for the subscription, after its SUBACK.
func (r *Reader) covers(m *Message) bool { return r.from > 0 && m.Number >= r.from && r.matches(m) }

func (r *Reader) isOwed(m *Message) bool { return !m.owed.IsZero() && r.covers(m) }

func (r *Reader) mayLose() bool {
	return QueueOverflows.If(r.Lossy && !r.Shared) || cleanMemberLoses.If(r.Lossy && r.Shared) || QoS0IsDropped.If(r.QoS == packet.QoS0)
}

// mayFindDisksFull reports whether a message may have come for the reader's queue after the time of Ledger.MayDropSince.
func (r *Reader) mayFindDisksFull(m *Message) bool {
	since := r.ledger.dropsSince
	return !since.IsZero() && !r.isClean && min(m.QoS, r.QoS) > packet.QoS0 && (m.owed.IsZero() || m.owed.After(since))
}

// missing returns the acknowledged messages that a reader should have and has not. Of a transient session that
// has ended, these are the ones that later messages have overtaken.
func (r *Reader) missing() (list []*Message) {
	for _, m := range r.ledger.messages {
		if rejectedIsSetAside.If(r.lacksRoomAside && r.receipt(m).isSetAside) || QueueOverflows.If(r.mayFindDisksFull(m)) {
			continue
		}
		if !r.mayLose() && !r.has(m) && r.isOwed(m) && !cleanSessionEnds.If(r.hasEnded && !r.isOvertaken(m, stream{Source: m.Source})) {
			list = append(list, m)
		}
	}
	return list
}

// LongestAwaited returns the missing message that was acknowledged first, and when. It leaves out those that are set
// aside, and Wills, which are owed before they are published.
func (r *Reader) LongestAwaited() (first *Message, since time.Time) {
	r.locked(func() {
		for _, m := range r.missing() {
			if !m.IsWill && !r.receipt(m).isSetAside && (first == nil || m.owed.Before(since)) {
				first, since = m, m.owed
			}
		}
	})
	return first, since
}

// QueuedDuring returns the messages that must have been in the reader's queue all the time from began to ended.
func (r *Reader) QueuedDuring(began, ended time.Time) (list []*Message) {
	r.locked(func() {
		for _, m := range r.ledger.messages {
			hadArrived := r.has(m) && r.arrival(m).Before(ended)
			if !r.mayLose() && !r.mayFindDisksFull(m) && !m.IsWill && r.isOwed(m) && m.owed.Before(began) && !hadArrived {
				list = append(list, m)
			}
		}
	})
	return list
}
