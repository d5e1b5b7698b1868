package queue

// An entry that the client leaves open keeps its Packet Identifier. Later entries leave out the numbers that have the
// same one, so every node still computes an identifier from the number alone.

const (
	// packetIDs is the number of Packet Identifiers. Numbers that differ by a multiple of it have the same one.
	packetIDs = 65_535

	// maxTaken is how many identifiers may be left out. With more in use, an entry waits for its own: finding the few
	// free ones would cost too much.
	maxTaken = packetIDs / 2
)

// takenIDs has the numbers of the entries that were unfinished when SentHi was upTo, by their remainder of packetIDs.
type takenIDs struct {
	upTo uint64
	seqs map[uint16]uint64
}

// isTaken reports whether an entry that may have been sent has the Packet Identifier of seq, which is above SentHi.
func (q *Queue) isTaken(seq uint64) bool {
	e := q.entries
	if seq < e.base+packetIDs {
		e.taken = nil
		return false
	}
	if e.taken == nil || e.taken.upTo < min(q.SentHi, seq-packetIDs) { // once in a round of identifiers
		e.taken = &takenIDs{upTo: q.SentHi, seqs: make(map[uint16]uint64, e.sent)}
		for at, r := e.next(0, false); r != nil && at <= q.SentHi; at, r = e.next(at+1, false) {
			e.taken.seqs[uint16(at%packetIDs)] = at
		}
	}
	holder, ok := e.taken.seqs[uint16(seq%packetIDs)]
	return ok && q.Find(holder) != nil
}

// avoidTaken raises the numbers of the entries from the unsent entry from on, as far as needed to leave out all that are
// taken. So an entry moves about once in a round of identifiers, however many are open.
func (q *Queue) avoidTaken(p *Pool, from uint64) {
	type entry struct {
		seq uint64
		ref Ref
	}
	e := q.entries
	moved := make([]entry, 0, e.unfinished-e.sent)
	for seq, r := e.next(from, false); r != nil; seq, r = e.next(seq+1, false) {
		moved = append(moved, entry{seq, *r})
	}
	p.file.Touch(e.session)
	e.truncate(p, from)
	next := from
	for _, x := range moved {
		for next = max(next, x.seq); q.isTaken(next); {
			next++
		}
		e.push(p, next, x.ref)
		e.spillInline(p)
		next++
	}
	q.NextSeq = max(q.NextSeq, next)
}
