package delivery

import (
	"hash/maphash"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the client as a member of Shared Subscriptions (MQTT 5 §4.8.2). If it does not finish a message,
// another member gets it: with QoS 1 always, with QoS 2 unless it was sent ([MQTT-4.8.2-5]).

// OfferShared gives a transient member a message with QoS 1 or 2. It returns NotDropped if the member has taken it, even
// if it is then dropped at a limit. Otherwise it returns the reason: the connection ends, the client has
// unsubscribed or may not receive the message, or needsRoom is set and its queue is full.
func (t *Turn) OfferShared(d *session.Delivery, needsRoom bool) Reason {
	switch q := t.s.queue; {
	case !t.env.Serving:
		return Closed
	case q != nil && q.left.has(d.Share): // since it was chosen
		return NoMember
	case !t.env.mayReceive(d.Message):
		return NotAuthorized
	case !t.s.fits(&t.env.Wire, d):
		return TooLarge
	case needsRoom && t.isFullFor(d):
		return QueueFull
	}
	d.Message = shoalpb.Clone(d.Message) // it may share its memory with a whole request
	t.enqueue(d)
	return NotDropped
}

// OfferFromShard is OfferShared for a message that a shard has stored, and can keep.
func (t *Turn) OfferFromShard(d *session.Delivery) Reason {
	if q := t.s.queue; q != nil && q.session.Queued() >= q.shardWindow()+shardSlack {
		return QueueFull
	}
	d.FromShard = true
	reason := t.OfferShared(d, true)
	if q := t.s.queue; reason == NotDropped && q != nil {
		q.hasFromShard = true
	}
	return reason
}

func (q *queue) shardWindow() int { return max(int(q.window.Size()), minShardWindow) }

// OfferSharedQoS0 is OfferShared for the message of f with QoS 0. It delays none that the member refuses, because the
// next member has to be asked now.
func (t *Turn) OfferSharedQoS0(f *message.Fanout, retain bool, ids []uint32) Reason {
	d := session.Delivery{Retain: retain, Identifiers: ids, Message: f.Message}
	if q := t.s.queue; q != nil && q.hasWaitingLive() && t.env.Serving {
		d.After = q.session.LastSeq()
		if t.env.mayReceive(d.Message) && t.s.fits(&t.env.Wire, &d) && t.mustDelay(&d) {
			d.Message = f.Keep()
			t.delay(d)
			return NotDropped
		}
	}
	reason := t.writeQoS0(f, d.Retain, d.Identifiers)
	if reason == NotDropped || reason == Closed || reason.IsRefusal() {
		return reason
	}
	t.lose(d.Message, reason)
	return NotDropped
}

// isFullFor reports whether the queue would have to drop a message for d, or be oversized while its client makes no progress.
func (t *Turn) isFullFor(d *session.Delivery) bool {
	s, c := t.ensureQueue().session, &t.env.Client
	full := s.Queued() >= c.MaxQueuedMessages || s.QueuedBytes()+session.ContentBytes(d) > c.MaxQueuedBytes
	return full && s.Queued() > 0 && !t.queueTakesBurst(d)
}

// IsWindowFull reports whether a message of QoS 1 or 2 would have to wait for an acknowledgement.
func (s *Sender) IsWindowFull() bool {
	return s.queue != nil && s.queue.session.InFlight() >= int(s.queue.window.Size())
}

// MemberLoad returns the unfinished work of a transient session.
func (t *Turn) MemberLoad() session.MemberLoad {
	if t.s.queue == nil || !t.env.Serving {
		return session.MemberLoad{}
	}
	s, c := t.s.queue.session, &t.env.Client
	hasShardWindow := t.s.queue.hasFromShard && s.Queued() >= t.s.queue.shardWindow()
	return session.MemberLoad{
		Unfinished: s.InFlight() + s.Queued(), Waiting: s.Queued(), Window: int(t.s.queue.window.Size()), Sent: s.SentHi(), Last: s.LastSeq(),
		HalfFull: hasShardWindow || !c.queueGrows() && 2*s.Queued() >= c.MaxQueuedMessages || 2*s.QueuedBytes() >= c.MaxQueuedBytes,
	}
}

// CountShared calls add for each unfinished message of a Shared Subscription that a transient session has. isAvailable says that
// another member could get it: see passOnUnfinished.
func (t *Turn) CountShared(add func(share string, messages int, age time.Duration, isAvailable bool)) {
	if t.s.queue == nil || !t.env.Serving || t.env.Client.Durable {
		return
	}
	for d, sent := range t.s.queue.session.Unfinished {
		if d.Share != "" {
			deadline, expires := t.s.queue.deadlines[d.Seq]
			add(d.Share, 1, d.Age+t.env.Now, (!sent || d.QoS == 1) && (!expires || deadline > t.env.Now))
		}
	}
}

// passOn gives a delivery to another member, and counts that. isDenied is that of Finished.
func (t *Turn) passOn(d session.Delivery, isDenied bool) {
	t.count(PassedOn)
	t.ready.Finished = append(t.ready.Finished, Finished{PassOn: &d, IsDenied: isDenied})
}

// passOnUnfinished gives other members the unfinished messages of a transient session that ends. It returns how many of
// them were never sent, and counts only those that no other member may get.
func (t *Turn) passOnUnfinished() (unsent int) {
	for d, sent := range t.s.queue.session.Unfinished {
		if d.Share == "" || d.Message == nil {
			continue
		}
		if sent && d.QoS != 1 { // the group has lost it, unless the client has got it
			t.ready.Counts.Matched++
			t.lose(d.Message, NoMember)
		} else if m, ok := t.unexpiredMessage(&d); ok {
			t.ready.Finished = append(t.ready.Finished, Finished{PassOn: &session.Delivery{QoS: d.QoS, FromShard: d.FromShard, Share: d.Share, Message: m}})
			if !sent {
				unsent++
			}
		}
	}
	return unsent
}

// Relieve gives up to limit unsent messages of a transient member to others, and returns their number. Messages that
// other members have refused stay, because they could come back.
func (t *Turn) Relieve(share string, limit int) (moved int) {
	t.withdraw(func(d *session.Delivery) bool {
		if moved == limit || d.Share != share || d.Refused {
			return false
		}
		moved++
		return true
	})
	return moved
}

// withdraw gives other members the unsent messages of a transient session that wanted selects.
func (t *Turn) withdraw(wanted func(*session.Delivery) bool) {
	q := t.s.queue
	if q == nil || t.env.Client.Durable {
		return
	}
	for _, d := range q.session.Withdraw(wanted) {
		t.ready.Counts.Queued--
		if m, ok := t.unexpiredMessage(&d); ok {
			d.Message = m
			t.passOn(d, false)
		} else {
			t.count(Expired)
		}
		delete(q.deadlines, d.Seq)
	}
}

// returnEntries gives the unsent entries of a durable session that wanted selects back to its shard, for other members.
func (t *Turn) returnEntries(isDenied bool, wanted func(*session.Delivery) bool) {
	for _, d := range t.s.queue.session.Withdraw(wanted) {
		delete(t.s.queue.deadlines, d.Seq)
		t.ready.Counts.Matched++
		t.passOn(d, isDenied)
	}
}

// JoinShare must be called before the client gets a Shared Subscription.
func (t *Turn) JoinShare(share string) {
	if q := t.s.queue; q != nil && q.left != nil {
		q.left.remove(share)
	}
}

// LeaveShare must be called when a Shared Subscription was removed, before UNSUBACK. Other members get its unsent
// messages. A transient session also refuses those that are still on their way to the connection. The shard of a durable
// one moves later entries itself, or else sends them.
func (t *Turn) LeaveShare(share string) {
	if t.env.Client.Durable {
		if t.env.Serving && t.s.queue != nil {
			t.returnEntries(false, func(d *session.Delivery) bool { return d.Seq > t.env.Client.SentHi && d.Share == share })
		}
		return
	}
	if t.env.Serving {
		q := t.ensureQueue()
		if q.left == nil {
			q.left = new(leftShares)
		}
		q.left.add(share)
	}
	t.withdraw(func(d *session.Delivery) bool { return d.Share == share })
}

// leftShares has hashes of the Shared Subscriptions that a client has left last.
type leftShares []uint64

func (l *leftShares) has(share string) bool {
	return l != nil && share != "" && slices.Contains(*l, maphash.String(hashSeed, share))
}

func (l *leftShares) add(share string) {
	if len(*l) == maxLeftShares {
		*l = slices.Delete(*l, 0, 1)
	}
	*l = append(*l, maphash.String(hashSeed, share))
}

func (l *leftShares) remove(share string) {
	hash := maphash.String(hashSeed, share)
	*l = slices.DeleteFunc(*l, func(h uint64) bool { return h == hash })
}

// OldestInFlight returns the oldest unfinished delivery if it was sent with QoS 1 for a Shared Subscription.
func (s *Sender) OldestInFlight() (d session.Delivery, ok bool) {
	if s.queue != nil {
		for d, sent := range s.queue.session.Unfinished {
			return d, sent && d.Share != "" && d.QoS == 1 && d.Message != nil
		}
	}
	return d, false
}
