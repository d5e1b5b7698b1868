package queue

import (
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
)

const (
	// SegmentRefs is how many entries of a queue share a row: about two hundred bytes. The
	// newest entries are in the session's row, which each new message writes anyway. When
	// there are more than RowRefs, they are moved to the row of a segment at once. So
	// adding a message to a long queue costs at most twice as much as to an empty one.
	SegmentRefs = 64
	RowRefs     = 16

	// spareQueues and spareEntries limit the emptied queues that are kept for reuse.
	spareQueues  = 1024
	spareEntries = 64
)

// Pool is shared by the queues of a shard. It owns the row numbers of their segments, and
// emptied queues for reuse.
type Pool struct {
	file   *statefile.File
	bodies *body.Store
	// segmentRefs is how many entries a segment has. maxInlineRefs is how many entries may be inline, that
	// is, in the session's row.
	segmentRefs, maxInlineRefs int
	// HasRows: segments have their own rows. This is so since format 12.
	HasRows bool
	// lastRow is the highest row number of a segment.
	lastRow uint64
	spare   []*entries
	// used counts the queues with entries, and packed those that have one in that form instead.
	used, packed int
}

// NewPool returns the Pool of a shard. Only tests pass other values than SegmentRefs and
// RowRefs.
func NewPool(file *statefile.File, bodies *body.Store, segment, maxInlineRefs int) *Pool {
	return &Pool{file: file, bodies: bodies, segmentRefs: segment, maxInlineRefs: maxInlineRefs}
}

// Used returns how many queues have entries.
func (p *Pool) Used() int { return p.used + p.packed }

// Packed returns how many of them are packed: see Queue.Pack.
func (p *Pool) Packed() int { return p.packed }

// take returns an empty queue whose first entry will have the number seq.
func (p *Pool) take(session statefile.Object, seq uint64) *entries {
	p.used++
	n := len(p.spare)
	if n == 0 {
		return &entries{session: session, base: seq}
	}
	e := p.spare[n-1]
	p.spare = p.spare[:n-1]
	g := e.segments[0]
	*g = segment{queue: e, first: seq, refs: g.refs[:0]}
	*e = entries{session: session, segments: e.segments[:1], base: seq}
	return e
}

// recycle takes an emptied queue back for reuse.
func (p *Pool) recycle(e *entries) {
	p.used--
	for _, g := range e.segments {
		e.deleteRow(p, g)
	}
	if g := e.segments[0]; len(e.segments) == 1 && g.number == 0 && len(p.spare) < spareQueues && cap(g.refs) <= spareEntries {
		e.session = nil
		p.spare = append(p.spare, e)
	}
}

// Check returns an error if a count in the queue is wrong. Tests call it after each step.
func (q *Queue) Check(p *Pool) error {
	e := q.entries
	if x := q.packed; x != nil && (e != nil || x.seq <= q.SentHi || x.seq >= q.NextSeq) {
		return fmt.Errorf("entry %d is packed in %+v", x.seq, *q)
	}
	if e == nil {
		return nil
	}
	want, next := entries{session: e.session, segments: e.segments, unsent: e.unsent, droppable: e.droppable, unseen: e.unseen, taken: e.taken}, uint64(1)
	young := 0 // entries in the session's row, without the gaps that a restart has filled
	for i, g := range e.segments {
		left, shared := 0, 0
		for i, r := range g.refs {
			if r.Body == nil {
				continue
			}
			if want.unfinished == 0 {
				want.base = g.first + uint64(i)
			}
			want.count(q.SentHi, g.first+uint64(i), &r)
			left++
			if r.From.IsShared() {
				shared++
			}
			if i >= g.ownRowRefs {
				young++
			}
		}
		want.inlineRefs += len(g.refs) - g.ownRowRefs
		switch {
		case left != g.unfinished, shared != g.shared, g.queue != e, g.first < next, len(g.refs) > p.segmentRefs:
			return fmt.Errorf("segment from %d on counts %+v and has %d entries, %d shared", next, g, left, shared)
		case g.ownRowRefs > 0 && g.number == 0, g.number > p.lastRow, i > 0 && g.number > 0 && g.number <= e.segments[i-1].number:
			return fmt.Errorf("segment %d has row %d", i, g.number)
		case g.ownRowRefs < len(g.refs) && i+1 < len(e.segments) && e.segments[i+1].ownRowRefs > 0:
			return fmt.Errorf("entries in the middle are in the session's row")
		}
		next = g.end()
		if g.number > 0 {
			want.rows++
		}
	}
	switch got := *e; {
	case fmt.Sprint(got) != fmt.Sprint(want):
		return fmt.Errorf("counts %+v and has %+v", got, want)
	case next > q.NextSeq:
		return fmt.Errorf("ends at %d, not %d", next, q.NextSeq)
	case young > p.maxInlineRefs && want.rows > 0: // else from format 1
		return fmt.Errorf("%d entries are in the session's row", young)
	}
	return nil
}
