// Package queue is the data structure of a persistent session's queue: references to the messages that its client has
// not acknowledged yet. Package backlog decides what enters and leaves it.
//
// Entries have ascending numbers (seq) from 1 in each incarnation of a session. The
// Packet Identifier is a function of seq, so an entry may be sent only while no unfinished
// one has the same identifier: see identifiers.go. SentHi, the highest seq that may have been sent,
// is raised only by Advance. Recede lowers it when a connection has ended and says what it has sent.
//
// A long queue consists of segments, each with its own row in the state file, so that a
// checkpoint writes only the changed ones. The newest entries are in the session's row,
// which each new message writes anyway.
package queue

import (
	"math"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
)

const (
	// MinSendable is how many unfinished entries may always be sent, even if the client's
	// window is small. It is enough to keep the connection busy while an acknowledgement is
	// being committed.
	MinSendable = 64

	// defaultSendable is how many entries may be sent to a connection with its initial window.
	defaultSendable = 256

	// MaxSendable and MaxSendableBytes bound what a client that acknowledges quickly may be
	// sent: fastFactor times as many messages as it has acknowledged at once. Between the
	// sending of a message and the commit of its acknowledgement, the client acknowledges about
	// twice.
	MaxSendable      = 1024
	MaxSendableBytes = 256 << 10
	fastFactor       = 4

	// minHoles is how many unused numbers may remain before unsent entries are renumbered.
	minHoles = 64
)

// Queue is the queue of one session. It is part of the session's row and owns the numbers
// of its entries. NextSeq of an empty queue is 1.
type Queue struct {
	// NextSeq is the number of the next entry. SentHi is the highest seq that may have been
	// sent. OpenSentHi is the value that SentHi had before the session's owner connected.
	NextSeq    uint64
	SentHi     uint64
	OpenSentHi uint64
	// At most one of these is set; none if there are no unfinished entries.
	entries *entries
	packed  *packed
}

// entries are the unfinished entries of one session. A finished entry leaves an empty Ref
// while a lower one is unfinished.
type entries struct {
	session  statefile.Object
	segments []*segment // ascending; whole segments may be missing between them
	base     uint64     // the lowest unfinished seq
	// heavy is the sum of Ref.Heavy.
	heavy int
	// unfinished is the number of entries, sent the number of those up to SentHi.
	unfinished int
	sent       int
	// qos0 is the number of entries with QoS 0. light counts those for which Flag.IsLight holds, and lightBytes is their size.
	qos0, light, lightBytes int
	// bytes and sentBytes are the sizes of unfinished and sent entries' messages.
	bytes, sentBytes int
	// unsent is a lower bound for the seq of the oldest unsent entry. It saves a search and
	// is not part of the state.
	unsent uint64
	// droppable is such a bound for the oldest unsent entry without the flag Value. values and valueBytes
	// count the unsent entries with that flag.
	droppable          uint64
	values, valueBytes int
	// unseen is 0, or the number that Resume gave the next entry. The client may have seen any
	// lower one, although SentHi is lower.
	unseen uint64
	// inlineRefs is the number of refs in the session's row, rows the number of segments with their own
	// rows.
	inlineRefs, rows int
	// taken saves a search, and is not part of the state. It is nil in most queues.
	taken *takenIDs
}

// Len returns the number of entries.
func (q *Queue) Len() int {
	if q.packed != nil {
		return 1
	}
	if q.entries == nil {
		return 0
	}
	return q.entries.unfinished
}

// Bytes returns the size of the entries' messages, with their Subscription Identifiers if they are many.
func (q *Queue) Bytes() int {
	if q.packed != nil {
		return q.packed.ref.size()
	}
	if q.entries == nil {
		return 0
	}
	return q.entries.bytes
}

// Heavy returns how many extra entries the queue is charged for: see Ref.Heavy.
func (q *Queue) Heavy() int {
	if q.entries == nil {
		return 0
	}
	return q.entries.heavy
}

// Sent returns how many entries may have been sent, and the size of their messages.
func (q *Queue) Sent() (entries, bytes int) {
	if q.entries == nil {
		return 0, 0
	}
	return q.entries.sent, q.entries.sentBytes
}

// UnsentValues returns how many unsent entries have the flag Value, and the size of their messages.
func (q *Queue) UnsentValues() (entries, bytes int) {
	if q.entries == nil {
		return 0, 0
	}
	return q.entries.values, q.entries.valueBytes
}

// HasVolatile reports whether there are entries with QoS 0.
func (q *Queue) HasVolatile() bool { return q.entries != nil && q.entries.qos0 > 0 }

// Light returns for how many entries Flag.IsLight holds, and the size of their messages.
func (q *Queue) Light() (entries, bytes int) {
	if q.entries == nil {
		return 0, 0
	}
	return q.entries.light, q.entries.lightBytes
}

// First returns the lowest seq of an entry, 0 if there is none.
func (q *Queue) First() uint64 {
	if q.packed != nil {
		return q.packed.seq
	}
	if q.entries == nil {
		return 0
	}
	return q.entries.base
}

// Find returns the entry seq, or nil.
func (q *Queue) Find(seq uint64) *Ref {
	if x := q.packed; x != nil && x.seq == seq {
		return &x.ref
	}
	g := q.entries.at(seq)
	if g == nil {
		return nil
	}
	if r := &g.refs[seq-g.first]; r.Body != nil {
		return r
	}
	return nil
}

// Next returns the first entry from seq on; r is nil if there is none. If shared is set, it
// returns only entries of Shared Subscriptions.
func (q *Queue) Next(seq uint64, shared bool) (at uint64, r *Ref) {
	if x := q.packed; x != nil && x.seq >= seq && !shared {
		return x.seq, &x.ref
	}
	if q.entries == nil {
		return 0, nil
	}
	return q.entries.next(seq, shared)
}

// Push adds an entry at the end. The caller has touched the session.
func (q *Queue) Push(p *Pool, session statefile.Object, r Ref) {
	if q.unpack() == nil {
		q.entries = p.take(session, q.NextSeq)
	}
	q.entries.push(p, q.NextSeq, r)
	q.entries.count(q.SentHi, q.NextSeq, &r)
	q.entries.spillInline(p)
	q.NextSeq++
}

// Resume sets the numbers of a queue that was filled with Push from a backup: the number of the
// next entry, and the highest one that may have been sent when the backup was taken. The client
// may have got all numbers below next since then, so no new entry gets one of them.
func (q *Queue) Resume(next, sentHi uint64) {
	next = max(q.NextSeq, next)
	q.Continue(next, min(sentHi, next-1), next)
}

// Continue sets the numbers of a queue that was filled with Push: the number of the next entry, the
// highest one that may have been sent, and what Unseen returns.
func (q *Queue) Continue(next, sentHi, unseen uint64) {
	was, e := q.SentHi, q.unpack()
	q.NextSeq, q.SentHi = next, sentHi
	if e == nil {
		return
	}
	e.unseen, e.taken = unseen, nil
	for seq, r := e.next(0, false); r != nil && seq <= max(was, sentHi); seq, r = e.next(seq+1, false) {
		if seq <= was {
			e.countSent(r, -1)
		}
		if seq <= sentHi {
			e.countSent(r, 1)
		}
	}
}

// Unseen returns a number above all that the client may have seen. It is 0 if SentHi is the
// highest of them.
func (q *Queue) Unseen() uint64 {
	if q.entries == nil {
		return 0
	}
	return q.entries.unseen
}

// Advance raises SentHi to the highest entry that may be sent now to a client with the
// given window, which has just acknowledged acked messages. It reports whether entries
// became deliverable.
//
// A client that acknowledges many messages at once may be sent more than others, so that it
// does not wait for the commits of its acknowledgements. This does not hold for messages of
// Shared Subscriptions: other members get those that were not sent if the client goes away.
func (q *Queue) Advance(window uint16, acked int) bool {
	return q.AdvanceWithin(window, acked, math.MaxInt, math.MaxInt, true)
}

// AdvanceWithin is Advance for a window that may be large. Beyond defaultSendable entries, most limits
// the number of sent entries and mostBytes their size. Unless ahead is set, messages of Shared
// Subscriptions stay within the window itself, so that a member that acknowledges nothing holds no
// more than it was sent.
func (q *Queue) AdvanceWithin(window uint16, acked, most, mostBytes int, ahead bool) bool {
	return q.AdvancePast(nil, window, acked, most, mostBytes, ahead)
}

// AdvancePast is AdvanceWithin, but an unfinished entry does not stop the one that would have its Packet Identifier: the
// unsent entries get higher numbers. With a nil Pool they wait instead.
func (q *Queue) AdvancePast(p *Pool, window uint16, acked, most, mostBytes int, ahead bool) bool {
	mostShared := int(window)
	if ahead {
		mostShared = math.MaxInt
	}
	return q.AdvanceMember(p, window, acked, most, mostBytes, mostShared)
}

// AdvanceMember is AdvancePast, but a message of a Shared Subscription waits while mostShared entries are sent.
func (q *Queue) AdvanceMember(p *Pool, window uint16, acked, most, mostBytes, mostShared int) bool {
	e := q.unpack()
	if e == nil {
		return false
	}
	before := e.sent
	q.SentHi = max(q.SentHi, e.base-1)
	top := q.NextSeq - 1
	if p == nil {
		top = min(top, e.base+packetIDs-1)
	}
	limit, fast := max(2*int(window), MinSendable), min(fastFactor*acked, MaxSendable)
	inWindow := func() bool {
		return e.sent < limit && (e.sent < defaultSendable || e.sent < most && e.sentBytes < mostBytes)
	}
	for q.SentHi < top && (inWindow() || e.sent < fast && e.sentBytes < MaxSendableBytes) {
		seq, r := e.next(q.SentHi+1, false)
		if r == nil || seq > top {
			q.SentHi = top
			break
		}
		if r.From.IsShared() && (!inWindow() || e.sent >= mostShared) {
			break
		}
		if q.isTaken(seq) {
			if e.sent > maxTaken {
				break
			}
			q.avoidTaken(p, seq)
			top = q.NextSeq - 1
			continue
		}
		q.SentHi = seq
		e.countSent(r, 1)
	}
	return e.sent > before
}

// Recede lowers SentHi to sent, the highest seq that the owner's connection has sent, but not below
// what may have been sent before.
func (q *Queue) Recede(sent uint64) {
	sent = max(sent, q.OpenSentHi)
	e := q.unpack()
	if e == nil || sent >= q.SentHi {
		return
	}
	for seq, r := e.next(sent+1, false); r != nil && seq <= q.SentHi; seq, r = e.next(seq+1, false) {
		if r.Flag&Released != 0 {
			return // it was sent
		}
	}
	for seq, r := e.next(sent+1, false); r != nil && seq <= q.SentHi; seq, r = e.next(seq+1, false) {
		e.countSent(r, -1)
	}
	q.SentHi, e.unsent, e.droppable, e.taken = sent, 0, 0, nil
}

// Finish removes the entry seq and drops its reference to the message.
func (q *Queue) Finish(p *Pool, seq uint64) {
	e := q.unpack()
	p.file.Touch(e.session)
	if e.inlineRefs > 2*p.maxInlineRefs { // a row from format 1
		e.spillFrom(p, 0)
	}
	g := e.at(seq)
	r := &g.refs[seq-g.first]
	size := r.size()
	e.countQoS0(r, -1)
	e.unfinished--
	e.heavy -= r.Heavy()
	e.bytes -= size
	if seq <= q.SentHi {
		e.countSent(r, -1)
	}
	e.countValue(r, -1)
	e.finish(p, g, seq)
	switch {
	case e.unfinished == 0:
		q.entries = nil
		p.recycle(e)
	case seq == e.base:
		e.trim(p)
	}
}

// Release records that PUBREC came for the entry seq.
func (q *Queue) Release(p *Pool, seq uint64) { q.touch(p, seq).Flag |= Released }

// GiveUp is Release for an entry whose PUBREC is not awaited any more.
func (q *Queue) GiveUp(p *Pool, seq uint64) { q.touch(p, seq).Flag |= Released | GivenUp }

// ReplaceBody gives the sent entry seq another message. The caller has added the reference to b.
func (q *Queue) ReplaceBody(p *Pool, seq uint64, b *body.Body) {
	r, e := q.touch(p, seq), q.entries
	before := r.size()
	p.bodies.Drop(r.Body)
	r.Body, r.Late = b, 0
	e.bytes += r.size() - before
	e.sentBytes += r.size() - before
}

// ForgetReleases undoes Release for all entries whose messages are not erased, so that these are sent again.
func (q *Queue) ForgetReleases(p *Pool) {
	for seq, r := q.Next(0, false); r != nil && seq <= q.SentHi; seq, r = q.Next(seq+1, false) {
		if r.Flag&Released != 0 && r.Body.Size > 0 {
			q.touch(p, seq).Flag &^= Released
		}
	}
}

// touch marks the row that has the entry seq as changed, and returns the entry.
func (q *Queue) touch(p *Pool, seq uint64) *Ref {
	g := q.unpack().at(seq)
	if int(seq-g.first) < g.ownRowRefs {
		p.file.Touch(g)
	} else {
		p.file.Touch(q.entries.session)
	}
	return &g.refs[seq-g.first]
}

// Discard removes all entries when their session ends. It calls end for each, before it
// drops the entry's reference to the message.
func (q *Queue) Discard(p *Pool, end func(seq uint64, r *Ref)) {
	e := q.unpack()
	if e == nil {
		return
	}
	for _, g := range e.segments {
		e.deleteRow(p, g)
		for i := range g.refs {
			if r := &g.refs[i]; r.Body != nil {
				end(g.first+uint64(i), r)
				p.bodies.Drop(r.Body)
			}
		}
	}
	q.entries = nil
	p.used--
}

// OldestUnsent returns the oldest entry that was never sent; r is nil if there is none.
func (q *Queue) OldestUnsent() (seq uint64, r *Ref) {
	e := q.unpack()
	if e == nil || e.unfinished == e.sent {
		return 0, nil
	}
	seq, r = e.next(max(e.unsent, q.SentHi+1), false)
	e.unsent = seq
	return seq, r
}

// OldestDroppable is OldestUnsent for the entries without the flag Value.
func (q *Queue) OldestDroppable() (seq uint64, r *Ref) {
	e := q.unpack()
	if e == nil || e.values == 0 {
		return q.OldestUnsent()
	}
	if e.unfinished == e.sent+e.values {
		return 0, nil
	}
	for seq, r = e.next(max(e.droppable, q.SentHi+1), false); r.Flag&Value != 0; {
		seq, r = e.next(seq+1, false)
	}
	e.droppable = seq
	return seq, r
}

// CloseHoles renumbers the unsent entries if more than half of their numbers are unused.
// Otherwise the queue of a connected client that does not read would grow with every
// message that is dropped from it. Renumbering is safe because nobody has seen a number
// above SentHi. Only a queue from a backup is different: see Resume.
func (q *Queue) CloseHoles(p *Pool) {
	e := q.unpack()
	if e == nil {
		return
	}
	from := max(q.SentHi+1, e.base, e.unseen)
	unsent := e.unfinished - e.sent
	if holes := int(q.NextSeq-from) - unsent; holes <= max(unsent, minHoles) {
		return
	}
	p.file.Touch(e.session)
	e.unsent, e.droppable = 0, 0
	q.NextSeq = e.compact(p, from)
}
