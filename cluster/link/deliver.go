package link

import (
	"errors"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// subscriber is the state of a durable session's deliveries and subscriptions on one connection. The methods
// of Link in this file and in subscribe.go work on it.
type subscriber struct {
	// delivered is the highest seq that the connection was given. Only the goroutine of the feed changes it.
	delivered atomic.Uint64

	// mu guards the rest.
	mu lockorder.Mutex[subscriber]
	// acks collects the entries of Ack, Expired and PassOn until a batch takes them; nil if there are none.
	acks        *shoalpb.Ack
	firstAck    uint64 // seq of the first of them
	acksAreLazy bool   // their command may wait
	// shareWindow goes with every such command, so that a shard learns it after an upgrade too. toldShareWindow is that of the
	// last command that has left, or of the Open.
	shareWindow, toldShareWindow uint16
	// isMember says that the connection was given an entry of a Shared Subscription. It needs no lock.
	isMember atomic.Bool
	// pubrecs collects the entries of Release in the same way.
	pubrecs *pubrecBatch
	// retained is not nil while a retained send may be running.
	retained *sendWait
}

// Fetch implements session.Link. The connection may have closed just before.
func (l *Link) Fetch() {
	feed := l.proc.Feed(l.shard())
	if feed.Attach(l); l.isClosed() {
		feed.Detach(l)
	}
}

// Deliver passes entries from the shard's feed to the connection.
func (l *Link) Deliver(entries []session.Delivery) {
	s := &l.durable.subscriber
	for i := len(entries) - 1; i >= 0; i-- {
		if seq := entries[i].Seq; seq > 0 {
			s.delivered.Store(seq)
			break
		}
	}
	for i := 0; i < len(entries) && !s.isMember.Load(); i++ {
		if entries[i].Share != "" {
			s.isMember.Store(true)
		}
	}
	l.sink.Deliver(entries)
}

var errMissedValue = errors.New("the client has missed a retained message of QoS 0 that its shard has no more")

// MissedValue ends the connection, so that its client does not go on with a retained value that has been replaced.
func (l *Link) MissedValue() { l.disconnect(errMissedValue) }

// AskAbsent calls absent if the shard has no more entries for the connection, so that seq cannot come. The answer may be
// lost.
func (l *Link) AskAbsent(seq uint64, absent func(seq uint64)) {
	l.proc.Feed(l.shard()).AskAbsent(l.client, l.conn, seq, absent)
}

// Sent implements session.Link.
func (l *Link) Sent(seq uint64) { l.proc.Report(l.client, l.conn, seq) }

// Ack implements session.Link. Acks that no batch has taken yet go into one command, which may wait: see
// addAck.
//
// If the process dies before the command has left, the shard still has the entries. The session's next
// connection gets them again: a message of QoS 1 with DUP 1, as if PUBACK had been lost. For a message of QoS
// 2 it gets only PUBREL, because Release was committed before the first PUBREL left, and the client completes
// the exchange again without another delivery. Until the shard has the ack, it gives the entry's Packet
// Identifier to no other message.
func (l *Link) Ack(seq uint64) {
	l.addAck(seq, true, func(a *shoalpb.Ack) { a.Seqs = append(a.Seqs, seq) })
	l.earnCredit()
}

// Expired implements session.Link. Its entries go into the same command as the acks.
func (l *Link) Expired(seq uint64) {
	l.addAck(seq, true, func(a *shoalpb.Ack) { a.Expired = append(a.Expired, seq) })
}

// PassOn implements session.Link. Its entries go into the same command as the acks, which then leaves at
// once, because another member waits for the message.
func (l *Link) PassOn(d *session.Delivery, hasGainedRight func() bool) {
	edit := l.proc.N.RulesEdit()
	if edit > 0 && hasGainedRight != nil && hasGainedRight() { // earlier rules have refused it
		edit--
	}
	if d.Seq == 0 {
		l.proc.N.ToMember(l.passedBy(d.Share, edit), d.Message)
	} else {
		l.addAck(d.Seq, false, func(a *shoalpb.Ack) { a.Passed, a.PassedEdits = append(a.Passed, d.Seq), append(a.PassedEdits, edit) })
	}
}

// passedBy is shard.PassedBy for the Share of a delivery that this client refuses under an edit of the rules.
func (l *Link) passedBy(share string, edit uint64) *shoalpb.Pick {
	return shard.PassedBy(l.client, sharemove.Under(edit, shard.PickOf(share)))
}

// SetWindow tells the shard that the connection has another window now.
func (l *Link) SetWindow(window uint16) {
	l.addAck(l.durable.subscriber.delivered.Load(), false, func(a *shoalpb.Ack) { a.Window, a.WindowIsGuessed = uint32(window), l.guessesWindow })
}

// SetShareWindow tells the shard how many entries may be unfinished when it releases one of a Shared Subscription.
//
// It goes with the next acks. A larger one does not wait if there are none: the client may wait for a batch, even one whose
// next message is its first as a member. Nor does a member's smaller one, which has to be there before its next messages.
func (l *Link) SetShareWindow(window uint16) {
	s := &l.durable.subscriber
	s.mu.Lock()
	isUrgent := s.acks == nil && (window > s.toldShareWindow || window < s.toldShareWindow && s.isMember.Load())
	s.shareWindow = window
	s.mu.Unlock()
	if isUrgent {
		l.addAck(s.delivered.Load(), false, func(*shoalpb.Ack) {})
	}
}

// SetLoan tells the shard how many messages the queue may take beyond its limits.
func (l *Link) SetLoan(messages uint16) {
	l.addAck(l.durable.subscriber.delivered.Load(), false, func(a *shoalpb.Ack) { a.Loan = new(uint32(messages)) })
}

// addAck calls add with the Ack command that waits for a batch, and queues a new one if none does. lazy says
// that nobody waits for the entry seq.
//
// The shard sends ackWindow entries or more beyond the oldest one that it takes for unfinished, and a member its share
// window. When the connection was given half of these, the command leaves at once. So a lazy ack never stops the shard.
func (l *Link) addAck(seq uint64, lazy bool, add func(*shoalpb.Ack)) {
	s := &l.durable.subscriber
	s.mu.Lock()
	first := s.acks == nil
	if first {
		s.acks, s.firstAck, s.acksAreLazy = &shoalpb.Ack{Client: l.client, Conn: l.conn}, seq, true
	}
	add(s.acks)
	window := l.ackWindow
	if s.isMember.Load() && s.toldShareWindow > 0 {
		window = min(window, s.toldShareWindow)
	}
	lazy = lazy && s.delivered.Load()-s.firstAck < uint64(window/2)
	hurry := s.acksAreLazy && !lazy
	s.acksAreLazy = s.acksAreLazy && lazy
	s.mu.Unlock()
	switch {
	case first:
		l.proc.ToSession(l.slot, &outbound.Command{Haste: outbound.LazyIf(lazy), Encode: s.takeAcks, Done: l.acksAnswered})
	case hurry:
		l.proc.Source(l.shard()).Hurry()
	}
}

// takeAcks encodes the collected acks when a batch takes their command.
func (s *subscriber) takeAcks() []byte {
	s.mu.Lock()
	acks := s.acks
	s.acks, acks.ShareWindow, s.toldShareWindow = nil, uint32(s.shareWindow), s.shareWindow
	s.mu.Unlock()
	return outbound.EncodeCommand(&shoalpb.Command{Ack: acks})
}

func (l *Link) acksAnswered(_ uint64, a *shoalpb.Answer, _ error) {
	if a.GetCode() == shoalpb.Code_CODE_NOT_OWNER {
		l.supersede()
	}
}

// lazyAckWindow returns Link.ackWindow for a session. Finished entries count towards the limits of its queue
// until the shard has the acks, so acks may wait only if the queue is large. When all queues together are
// full, a connected client still gets room for queue.MinSendable entries. So the result is not above that,
// whatever the client's window is.
func lazyAckWindow(r *session.OpenRequest) uint16 {
	if q := r.Queue; q != nil && (q.Messages > 0 && q.Messages < minLazyAckQueue || q.Bytes > 0 && q.Bytes < minLazyAckQueueBytes) {
		return 0
	}
	return queue.MinSendable
}

// pubrecBatch is a Release command, which records PUBRECs of the client, with the functions that wait for it.
// The lock of the subscriber guards it until seal; then it is immutable.
type pubrecBatch struct {
	link    *Link
	command *shoalpb.Release
	done    []func(error)
}

// Release implements session.Link. Entries that no batch has taken yet go into one command.
func (l *Link) Release(seq uint64, done func(error)) {
	s := &l.durable.subscriber
	s.mu.Lock()
	if b := s.pubrecs; b != nil {
		b.command.More, b.done = append(b.command.More, seq), append(b.done, done)
		s.mu.Unlock()
		return
	}
	b := &pubrecBatch{link: l, command: &shoalpb.Release{Client: l.client, Conn: l.conn, Seq: seq}, done: []func(error){done}}
	s.pubrecs = b
	s.mu.Unlock()
	l.proc.ToSession(l.slot, &outbound.Command{Owned: true, Encode: b.encode, Done: b.answered})
}

// seal keeps further entries out of b.
func (b *pubrecBatch) seal() {
	s := &b.link.durable.subscriber
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pubrecs == b {
		s.pubrecs = nil
	}
}

func (b *pubrecBatch) encode() []byte {
	b.seal()
	return outbound.EncodeCommand(&shoalpb.Command{Release: b.command})
}

func (b *pubrecBatch) answered(_ uint64, a *shoalpb.Answer, err error) {
	b.seal() // the command may have failed before it was encoded
	err = commandError(a, err)
	for _, done := range b.done {
		if !b.link.isClosed() {
			done(err)
		}
	}
}
