package delivery

import (
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides what becomes of a durable session's messages that the access rules deny. They were
// acknowledged, and a rule may only be missing. So the queue waits, unless there is evidence that the client may read
// other messages of it: those must not be stuck behind the denied ones, which are then discarded. A queue never
// waits for a message that its subscription could not get from the start.

// readable is evidence that the client may read a part of its queue. It counts only while the rules allow it.
type readable struct {
	// topic is that of a message which is in the queue, or was sent from it.
	// If that has come from a history, U+0000 and its name follow: another field would enlarge every queue.
	topic string
	// subscription is set if its messages might find no room in a queue that waits.
	subscription *shoalpb.Subscription
}

func (r *readable) setMessage(m *shoalpb.Message) {
	if r.topic = strings.Clone(m.Topic); isReadByClient(m) {
		r.topic += "\x00" + m.History.Name
	}
}

func (r *readable) holds(p Permissions) bool {
	name, from, _ := strings.Cut(r.topic, "\x00")
	return name != "" && p.Receive(name) && (from == "" || p.Receive(history.Topic(from))) || mayReadSome(p, r.subscription)
}

// QueueHold is one wait of a queue. While it lasts, the holder scans the queue in its shard, and calls Inspected and
// RetryQueueHold regularly.
type QueueHold struct {
	// The shard's last answer: a subscription that the rules allow at least in part, and session.QueueFacts.CanPassOn.
	// Both may be nil.
	allowed   *shoalpb.Subscription
	canPassOn func(share string) bool
}

// QueueHold returns nil unless the queue waits for the access rules.
func (s *Sender) QueueHold() *QueueHold {
	if s.queue == nil {
		return nil
	}
	return s.queue.hold
}

// AskingPermissions are Permissions that may have to ask somebody before Receive is right about a topic.
type AskingPermissions interface {
	AwaitsAnswer(topic string, qos packet.QoS, now time.Duration) bool
}

// awaitsAnswer reports whether it is not known yet if the client may receive the next message of the queue.
func (t *Turn) awaitsAnswer(d *session.Delivery) bool {
	p, asks := t.env.Permissions.(AskingPermissions)
	if !asks {
		return false
	}
	m, qos := d.Message, packet.QoS(d.QoS)
	return p.AwaitsAnswer(m.Topic, qos, t.env.Now) || isReadByClient(m) && p.AwaitsAnswer(history.Topic(m.History.Name), qos, t.env.Now)
}

// judgeQueued decides whether the next message of the queue is sent, waits, or neither.
func (t *Turn) judgeQueued(d *session.Delivery) (allowed, waits bool) {
	permissions, q := t.env.Permissions, t.s.queue
	switch {
	case permissions == nil:
	case t.env.mayReceive(d.Message):
		if q.readable.topic == "" && t.env.Client.Durable {
			q.readable.setMessage(d.Message)
		}
	case !t.env.Client.Durable, d.Denied, d.Message.History != nil && !d.Message.History.Allowed && t.env.mayReadHistoryOf(d.Message):
		t.endQueueHold()
		return false, false
	case q.readable.holds(permissions):
		t.endQueueHold()
		return t.env.mayReceive(d.Message), false // the rules may have changed just now
	default:
		q.readable = readable{}
		_, unexpired := t.unexpiredMessage(d)
		// A retained message stays in its register, and the rest of its retained send is not in the queue yet.
		mayDiscard := d.Retain && q.hold != nil && mayReadSome(permissions, q.hold.allowed)
		return false, (unexpired || !t.mayExpire(d)) && !mayDiscard
	}
	t.endQueueHold()
	return true, false
}

// mayReadSome reports whether the rules allow some topic of a subscription, which may be nil.
func mayReadSome(permissions Permissions, s *shoalpb.Subscription) bool {
	if s == nil {
		return false
	}
	if c := s.History; c != nil {
		return permissions == nil || permissions.Receive(history.Topic(c.Name)) && permissions.Subscribe(history.FilterOf(c), packet.QoS(s.Qos), false)
	}
	_, filter, _, err := topic.ParseShare(s.Filter)
	return err == nil && (permissions == nil || permissions.Subscribe(filter, packet.QoS(s.Qos), false))
}

// holdQueue lets the queue wait, except for the messages that other members of a Shared Subscription may take.
func (t *Turn) holdQueue() {
	q := t.s.queue
	if q.hold == nil {
		q.hold, t.ready.QueueHoldChanged = new(QueueHold), true
	}
	if q.hold.canPassOn == nil {
		return
	}
	first := q.session.FirstQueued()
	t.returnEntries(true, func(d *session.Delivery) bool {
		begun := d.QoS == 2 && d.Seq <= t.env.Client.SentHi // [MQTT-4.8.2-4]
		return d.Share != "" && !begun && q.hold.canPassOn(d.Share) && !t.env.mayReceive(d.Message)
	})
	if q.session.FirstQueued() != first {
		t.sendQueued()
	}
}

// endQueueHold does nothing unless the queue waits.
func (t *Turn) endQueueHold() {
	if q := t.s.queue; q.hold != nil {
		q.hold, t.ready.QueueHoldChanged = nil, true
	}
}

// Scan is how far a waiting queue is known to have no message that the client may read. It belongs to no Sender, so
// it needs no lock. The zero value has read nothing.
type Scan struct {
	after *uint64 // nil while the rules allow none of its subscriptions, so that a search is in vain
	began time.Duration
	// unfinished: the last page has not reached the end.
	unfinished bool
	// The results of the last page.
	found  readable
	answer QueueHold
}

// Next returns the argument for the next inspection of the queue: the entry behind which to read topics, or nil.
func (s *Scan) Next(now time.Duration) (topicsAfter *uint64) {
	if !s.unfinished && now-s.began >= rescanInterval {
		s.after = nil
	}
	return s.after
}

// Advance takes the shard's answer. more says that the next page is needed.
func (s *Scan) Advance(facts session.QueueFacts, permissions Permissions, now time.Duration) (more bool) {
	s.found, s.answer, s.unfinished = readable{}, QueueHold{canPassOn: facts.CanPassOn}, false
	if i := slices.IndexFunc(facts.Subscriptions, func(sub *shoalpb.Subscription) bool { return mayReadSome(permissions, sub) }); i >= 0 {
		s.answer.allowed = facts.Subscriptions[i]
	}
	switch page := facts.Topics; {
	case s.answer.allowed == nil:
		s.after = nil
	case s.after == nil:
		s.after, s.began, s.unfinished = new(uint64), now, true
	case page == nil || page.Crowded || s.answer.allowed.History != nil: // the queue has only the next of its messages
		s.found.subscription = s.answer.allowed
	default:
		if i := slices.IndexFunc(page.Names, func(name string) bool { return permissions == nil || permissions.Receive(name) }); i >= 0 {
			s.found.topic = strings.Clone(page.Names[i])
			break
		}
		last := page.Last
		s.after, s.unfinished = &last, page.More
	}
	return s.unfinished
}

// Inspected takes what a scan has found for h, unless h has ended.
func (t *Turn) Inspected(h *QueueHold, scan *Scan) {
	if t.s.QueueHold() == h {
		t.s.queue.readable, *h = scan.found, scan.answer
	}
}

// RetryQueueHold sends what the rules allow now. If h goes on, it returns the topic of the first message that waits. With
// search, it first looks for evidence among the messages that this node has.
func (t *Turn) RetryQueueHold(h *QueueHold, search bool) (topic string, waits bool) {
	if t.s.QueueHold() != h {
		return "", false
	}
	q := t.s.queue
	for d, sent := range q.session.Unfinished {
		if !search || q.readable.topic != "" {
			break
		}
		if !sent && t.env.mayReceive(d.Message) {
			q.readable.setMessage(d.Message)
		}
	}
	if q.session.Queued() == 0 {
		t.endQueueHold()
	}
	t.Resume()
	for d, sent := range q.session.Unfinished {
		if !sent {
			return d.Message.Topic, q.hold == h
		}
	}
	return "", false
}
