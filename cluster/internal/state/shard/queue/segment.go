package queue

import (
	"slices"
	"sort"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// segment is a run of at most Pool.segmentRefs entries of a queue, and a row of the state file. The
// boundaries of segments are not part of the replicated state.
type segment struct {
	queue      *entries
	first      uint64 // seq of refs[0]
	refs       []Ref
	unfinished int // number of unfinished entries
	shared     int // number of those that came through a Shared Subscription
	// ownRowRefs is how many of the first refs are in the segment's own row. The others are inline, in the
	// session's row. Only the newest entries of the queue are inline, so that a new message need not
	// rewrite a segment.
	ownRowRefs int
	// number is the number of the row, higher than those of earlier segments; 0 if there is
	// no row.
	number uint64
	statefile.Tracked
}

// end returns the seq after the last entry.
func (g *segment) end() uint64 { return g.first + uint64(len(g.refs)) }

// segmentIndex returns the index of the segment with the entry seq, or of the first segment after
// it.
func (e *entries) segmentIndex(seq uint64) int {
	if len(e.segments) == 0 || seq < e.segments[0].end() {
		return 0
	}
	return 1 + sort.Search(len(e.segments)-1, func(i int) bool { return seq < e.segments[i+1].end() })
}

// at returns the segment with the entry seq, nil if there is none.
func (e *entries) at(seq uint64) *segment {
	if e == nil {
		return nil
	}
	if i := e.segmentIndex(seq); i < len(e.segments) && seq >= e.segments[i].first {
		return e.segments[i]
	}
	return nil
}

// next does what Queue.Next does.
func (e *entries) next(seq uint64, shared bool) (at uint64, r *Ref) {
	for i := e.segmentIndex(seq); i < len(e.segments); i++ {
		g := e.segments[i]
		if g.unfinished == 0 || shared && g.shared == 0 {
			continue
		}
		for seq = max(seq, g.first); seq < g.end(); seq++ {
			if r := &g.refs[seq-g.first]; r.Body != nil && (!shared || r.From.IsShared()) {
				return seq, r
			}
		}
	}
	return 0, nil
}

// push adds the entry seq at the end. The caller must call count for it.
func (e *entries) push(p *Pool, seq uint64, r Ref) {
	n := len(e.segments)
	switch {
	case n == 0:
		e.segments = append(e.segments, &segment{queue: e, first: seq})
	case seq-e.segments[n-1].first >= uint64(p.segmentRefs):
		e.segments = append(e.segments, &segment{queue: e, first: seq, refs: make([]Ref, 0, p.segmentRefs)})
	}
	g := e.segments[len(e.segments)-1]
	e.inlineRefs -= len(g.refs) - g.ownRowRefs
	g.append(seq, r)
	e.inlineRefs += len(g.refs) - g.ownRowRefs
}

// append adds the entry seq. It fills a gap before it with finished entries.
func (g *segment) append(seq uint64, r Ref) {
	for g.end() < seq {
		if g.number > 0 && g.ownRowRefs == len(g.refs) {
			g.ownRowRefs++ // the row does not change
		}
		g.refs = append(g.refs, Ref{})
	}
	g.refs = append(g.refs, r)
	g.unfinished++
	if r.From.IsShared() {
		g.shared++
	}
}

// count updates the counts for an entry that was added.
func (e *entries) count(sentHi, seq uint64, r *Ref) {
	e.unfinished++
	e.heavy += r.Heavy()
	e.countQoS0(r, 1)
	e.bytes += r.size()
	if e.countValue(r, 1); seq <= sentHi {
		e.countSent(r, 1)
	}
}

// countQoS0 adds an entry to the counts of those with QoS 0 (sign 1), or removes it (-1).
func (e *entries) countQoS0(r *Ref, sign int) {
	if r.Flag.QoS() == 0 {
		e.qos0 += sign
	}
	if r.Flag.IsLight() {
		e.light += sign
		e.lightBytes += sign * r.size()
	}
}

// countSent counts an entry as sent (sign 1), or as unsent again (-1).
func (e *entries) countSent(r *Ref, sign int) {
	e.sent += sign
	e.sentBytes += sign * r.size()
	e.countValue(r, -sign)
}

// countValue adds an unsent entry to the counts of values (sign 1), or removes it (-1).
func (e *entries) countValue(r *Ref, sign int) {
	if r.Flag&Value != 0 {
		e.values += sign
		e.valueBytes += sign * r.size()
	}
}

// spillInline moves the newest entries to the row of a segment if the session's row has too
// many. The caller has touched the session.
func (e *entries) spillInline(p *Pool) {
	if e.inlineRefs > p.maxInlineRefs {
		e.spillFrom(p, len(e.segments)-1)
	}
}

// spillFrom moves the inline entries of the segments from index from on to these segments' own rows.
// It does the same for earlier segments, because only the newest entries may be inline. The caller has
// touched the session.
func (e *entries) spillFrom(p *Pool, from int) {
	if !p.HasRows {
		return
	}
	for from > 0 && e.segments[from-1].ownRowRefs < len(e.segments[from-1].refs) {
		from--
	}
	for _, g := range e.segments[from:] {
		if g.ownRowRefs == len(g.refs) {
			continue
		}
		if g.number == 0 {
			p.lastRow++
			g.number = p.lastRow
			e.rows++
		}
		p.file.Touch(g)
		e.inlineRefs -= len(g.refs) - g.ownRowRefs
		g.ownRowRefs = len(g.refs)
	}
}

// finish removes the entry seq from g, and removes g if no entry is left. The caller has
// touched the session.
func (e *entries) finish(p *Pool, g *segment, seq uint64) {
	i := int(seq - g.first)
	if i < g.ownRowRefs {
		p.file.Touch(g)
	}
	r := &g.refs[i]
	if r.From.IsShared() {
		g.shared--
	}
	g.unfinished--
	p.bodies.Drop(r.Body)
	*r = Ref{}
	if g.unfinished == 0 && e.unfinished > 0 {
		e.remove(p, e.segmentIndex(seq))
	}
}

// remove removes a segment and its row.
func (e *entries) remove(p *Pool, i int) {
	g := e.segments[i]
	e.deleteRow(p, g)
	e.inlineRefs -= len(g.refs) - g.ownRowRefs
	if i == 0 {
		e.segments[0] = nil
		e.segments = e.segments[1:]
		return
	}
	e.segments = slices.Delete(e.segments, i, i+1)
}

// deleteRow deletes the row of a segment.
func (e *entries) deleteRow(p *Pool, g *segment) {
	if g.number > 0 {
		e.rows--
		p.file.Forget(g)
	}
}

// trim moves base to the first unfinished entry.
func (e *entries) trim(p *Pool) {
	for len(e.segments) > 0 && e.segments[0].unfinished == 0 {
		e.remove(p, 0)
	}
	e.base, _ = e.next(e.base, false)
}

// truncate takes the entries from seq on out of the segments, but not out of the counts of e: the caller pushes them
// again. A lower entry must stay.
func (e *entries) truncate(p *Pool, seq uint64) {
	for e.segments[len(e.segments)-1].first >= seq {
		e.remove(p, len(e.segments)-1)
	}
	g := e.segments[len(e.segments)-1]
	if g.end() <= seq {
		return
	}
	keep := int(seq - g.first)
	for _, r := range g.refs[keep:] {
		if r.Body != nil {
			g.unfinished--
		}
		if r.From.IsShared() {
			g.shared--
		}
	}
	e.inlineRefs -= len(g.refs) - max(g.ownRowRefs, keep)
	if g.ownRowRefs > keep {
		p.file.Touch(g)
		g.ownRowRefs = keep
	}
	if g.refs = slices.Delete(g.refs, keep, len(g.refs)); g.unfinished == 0 {
		e.remove(p, len(e.segments)-1)
	}
}

// compact renumbers the entries from seq on without gaps, and returns the number after the
// last one. None of them may have been sent. It is fast for segments without finished
// entries. The caller has touched the session.
func (e *entries) compact(p *Pool, seq uint64) (next uint64) {
	at := e.segmentIndex(seq)
	list := slices.Clone(e.segments[at:])
	e.segments = e.segments[:at]
	merged := false
	for _, g := range list {
		e.inlineRefs -= len(g.refs) - g.ownRowRefs
		if g.unfinished == 0 {
			e.deleteRow(p, g)
			continue
		}
		if g.number > 0 {
			p.file.Touch(g)
		}
		g.renumber(seq)
		seq = g.end()
		if n := len(e.segments); n > 0 && e.merge(p, e.segments[n-1], g) {
			merged = true
			continue
		}
		e.inlineRefs += len(g.refs) - g.ownRowRefs
		e.segments = append(e.segments, g)
	}
	clear(e.segments[len(e.segments):cap(e.segments)])
	if merged || e.inlineRefs > p.maxInlineRefs {
		e.spillFrom(p, max(at-1, 0))
	}
	return seq
}

// renumber gives the unfinished entries of g numbers from seq on, without gaps. Entries
// below seq stay as they are.
func (g *segment) renumber(seq uint64) {
	keep := 0
	if g.first < seq {
		keep = int(seq - g.first)
	} else {
		g.first = seq
	}
	if g.unfinished == len(g.refs) {
		return
	}
	kept := slices.DeleteFunc(g.refs[keep:], func(r Ref) bool { return r.Body == nil })
	g.refs = g.refs[:keep+len(kept)]
	g.ownRowRefs = min(g.ownRowRefs, len(g.refs))
}

// merge appends the entries of g to the segment before it, if there is room.
func (e *entries) merge(p *Pool, to, g *segment) bool {
	if to.end() != g.first || len(to.refs)+len(g.refs) > p.segmentRefs {
		return false
	}
	if to.number > 0 {
		p.file.Touch(to)
	}
	to.refs = append(to.refs, g.refs...)
	to.unfinished += g.unfinished
	to.shared += g.shared
	e.inlineRefs += len(g.refs)
	e.deleteRow(p, g)
	return true
}

// Key implements statefile.Object.
func (g *segment) Key() (bucket, name string, number uint64) {
	_, client, _ := g.queue.session.Key()
	return statefile.BucketQueues, client, g.number
}

// Row implements statefile.Object.
func (g *segment) Row(enc statefile.Encoder) []byte {
	row := &shoalpb.QueueRow{First: g.first}
	c := encoder{use: enc.Use}
	c.add(g.first, g.refs[:g.ownRowRefs])
	row.Queue, row.Shares = c.b, c.shares
	return statefile.Encode(row)
}
