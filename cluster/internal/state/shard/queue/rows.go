package queue

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// maxSegmentRefs is how many numbers a segment's row may span. Another build may have
// written it.
const maxSegmentRefs = 64 << 10

// Record encodes the entries that belong in the session's row: the newest ones, or the
// whole queue if whole is set. rows is the number of segments with their own rows.
func (q *Queue) Record(use func(*body.Body), whole bool) (b []byte, shares []string, rows uint32) {
	e, c := q.entries, encoder{use: use}
	if x := q.packed; x != nil {
		c.add(x.seq, []Ref{x.ref})
	}
	if e == nil {
		return c.b, c.shares, 0
	}
	if whole {
		c.b = make([]byte, 0, 16+4*e.unfinished)
	}
	first := 0
	if !whole {
		for first = len(e.segments); first > 0 && e.segments[first-1].ownRowRefs < len(e.segments[first-1].refs); first-- {
		}
		rows = uint32(e.rows)
	}
	for _, g := range e.segments[first:] {
		from := g.ownRowRefs
		if whole {
			from = 0
		}
		c.add(g.first+uint64(from), g.refs[from:])
	}
	return c.b, c.shares, rows
}

// Part encodes the entries after the number after, the oldest first. It calls use for the body of
// each, and ends when use returns false. last is the last entry in b, or 0 if no more follow.
func (q *Queue) Part(after uint64, use func(*body.Body) bool) (b []byte, shares []string, last uint64) {
	c := encoder{use: func(*body.Body) {}}
	for {
		seq, r := q.Next(after+1, false)
		if r == nil {
			return c.b, c.shares, 0
		}
		c.add(seq, []Ref{*r})
		if after = seq; !use(r.Body) {
			return c.b, c.shares, seq
		}
	}
}

// encoder encodes unfinished entries as varints: the differences of seq and body number to
// the entry before, and the flags. If the flags say so, the number of identifiers and the
// identifiers follow, and the index of the Shared Subscription in shares. A typical entry
// takes three bytes.
type encoder struct {
	use          func(*body.Body) // called for each body
	b            []byte
	shares       []string
	seq, bodySeq uint64
}

// add encodes refs, whose first entry has the number first.
func (c *encoder) add(first uint64, refs []Ref) {
	if n := 16 + 4*len(refs); len(refs) > 0 && cap(c.b)-len(c.b) < n {
		c.b = slices.Grow(c.b, n)
	}
	for i, r := range refs {
		if r.Body == nil {
			continue
		}
		c.use(r.Body)
		at := first + uint64(i)
		c.b = binary.AppendUvarint(c.b, at-c.seq)
		c.b = binary.AppendVarint(c.b, int64(r.Body.Seq-c.bodySeq))
		c.seq, c.bodySeq = at, r.Body.Seq
		c.origin(r.From, r.Flag, r.Late)
	}
}

// origin encodes the flags and the Origin of an entry.
func (c *encoder) origin(o *Origin, flag Flag, late uint32) {
	if o == nil {
		c.b = flag.appendTo(c.b, 0, late)
		return
	}
	var ofRow Flag
	if o.IDs != nil {
		ofRow |= hasIDs
	}
	if o.Share != "" {
		ofRow |= isShared
	}
	c.b = flag.appendTo(c.b, ofRow, late)
	if o.IDs != nil {
		c.b = binary.AppendUvarint(c.b, uint64(len(o.IDs)))
		for _, id := range o.IDs {
			c.b = binary.AppendUvarint(c.b, uint64(id))
		}
	}
	if o.Share != "" {
		place := slices.Index(c.shares, o.Share)
		if place < 0 {
			place = len(c.shares)
			c.shares = append(c.shares, o.Share)
		}
		c.b = binary.AppendUvarint(c.b, uint64(place))
	}
}

// Restorer builds queues from the rows of segments, which come first, and the rows of
// sessions.
type Restorer struct {
	pool   *Pool
	bodies *body.Restorer
	// segments are the restored segments, by the key of their session.
	segments map[string][]*segment
}

// NewRestorer begins to restore the queues of a shard.
func NewRestorer(p *Pool, bodies *body.Restorer) *Restorer {
	return &Restorer{pool: p, bodies: bodies, segments: map[string][]*segment{}}
}

// Segment decodes the row of a segment. The row of its session comes later.
func (r *Restorer) Segment(k, v []byte) error {
	row := &shoalpb.QueueRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	if len(k) <= 8 || row.First == 0 {
		return fmt.Errorf("invalid queue segment with key %x: %w", k, statefile.ErrCorrupt)
	}
	g := &segment{first: row.First, number: binary.BigEndian.Uint64(k)}
	r.pool.lastRow = max(r.pool.lastRow, g.number)
	err := r.refs(row.Queue, row.Shares, func(seq uint64, x Ref) bool {
		if seq < g.end() || seq-g.first >= maxSegmentRefs {
			return false
		}
		g.append(seq, x)
		return true
	})
	g.ownRowRefs = len(g.refs)
	r.segments[string(k[8:])] = append(r.segments[string(k[8:])], g)
	return err
}

// Queue fills the queue of a session, whose numbers must have been set. It puts the
// segments together, and decodes the entries in the session's own row. key is the key of
// that row.
func (r *Restorer) Queue(q *Queue, session statefile.Object, key string, row *shoalpb.SessionRow) error {
	segments := r.segments[key]
	delete(r.segments, key)
	if len(segments) != int(row.QueueRows) {
		return fmt.Errorf("the queue has %d segments, want %d: %w", len(segments), row.QueueRows, statefile.ErrCorrupt)
	}
	if len(segments) == 0 && len(row.Queue) == 0 {
		return nil
	}
	e := &entries{session: session, segments: segments, rows: len(segments), unseen: row.UnseenSeq}
	q.entries = e
	r.pool.used++
	next := uint64(1)
	for _, g := range segments {
		if g.first < next {
			return fmt.Errorf("invalid queue segment %d: %w", g.number, statefile.ErrCorrupt)
		}
		g.queue = e
		for i := range g.refs {
			if x := &g.refs[i]; x.Body != nil {
				e.count(q.SentHi, g.first+uint64(i), x)
			}
		}
		next = g.end()
	}
	err := r.refs(row.Queue, row.Shares, func(seq uint64, x Ref) bool {
		if seq < next {
			return false
		}
		e.push(r.pool, seq, x)
		e.count(q.SentHi, seq, &x)
		next = seq + 1
		return true
	})
	if err != nil {
		return err
	}
	if next > q.NextSeq || e.unfinished == 0 {
		return fmt.Errorf("invalid queue encoding: %w", statefile.ErrCorrupt)
	}
	e.base, _ = e.next(0, false)
	return nil
}

// Done returns an error if there are segments without a session.
func (r *Restorer) Done() error {
	for key := range r.segments {
		return fmt.Errorf("segments of a queue have no session, key %x: %w", key, statefile.ErrCorrupt)
	}
	return nil
}

// refs decodes what encoder has encoded. add returns false if an entry does not fit.
func (r *Restorer) refs(b []byte, shares []string, add func(seq uint64, x Ref) bool) error {
	missing := uint64(0)
	err := DecodeRefs(b, shares, func(seq, number uint64, x Ref) bool {
		if x.Body = r.bodies.Use(number); x.Body == nil {
			missing = number
			return false
		}
		return add(seq, x)
	})
	if missing > 0 {
		return statefile.MissingBody(missing)
	}
	return err
}

// Decode decodes the entries of a row: the number of each, the number of its message, and
// its flags. add returns false if an entry does not fit; that is an error.
func Decode(b []byte, shares []string, add func(seq, number uint64, from *Origin, flag Flag) bool) error {
	return DecodeRefs(b, shares, func(seq, number uint64, x Ref) bool { return add(seq, number, x.From, x.Flag) })
}

// DecodeRefs is Decode for whole entries, without their bodies.
func DecodeRefs(b []byte, shares []string, add func(seq, number uint64, x Ref) bool) error {
	d := &varintReader{b: b}
	var seq, bodySeq uint64
	var last *Origin
	for len(d.b) > 0 && !d.bad {
		step := d.unsigned()
		seq += step
		bodySeq += uint64(d.signed())
		flags := d.unsigned()
		flag, ofRow := flagOf(flags)
		from := d.origin(ofRow, shares, last)
		if from != nil {
			last = from
		}
		if d.bad {
			break
		}
		if step == 0 || !add(seq, bodySeq, Ref{From: from, Flag: flag, Late: uint32(flags >> rowLateShift)}) {
			return fmt.Errorf("invalid queue entry %d: %w", seq, statefile.ErrCorrupt)
		}
	}
	if d.bad {
		return fmt.Errorf("invalid queue encoding: %w", statefile.ErrCorrupt)
	}
	return nil
}

// varintReader reads numbers. It sets bad when a number is incomplete.
type varintReader struct {
	b   []byte
	bad bool
}

func (d *varintReader) unsigned() uint64 {
	v, n := binary.Uvarint(d.b)
	return v * d.skip(n)
}

func (d *varintReader) signed() int64 {
	v, n := binary.Varint(d.b)
	return v * int64(d.skip(n))
}

// skip skips n bytes. It returns 0 if there was no number, else 1.
func (d *varintReader) skip(n int) uint64 {
	if n <= 0 {
		d.bad, d.b = true, nil
		return 0
	}
	d.b = d.b[n:]
	return 1
}

// origin decodes the Origin of an entry. If it equals last, the one decoded before, it
// returns last to save memory.
func (d *varintReader) origin(flag Flag, shares []string, last *Origin) *Origin {
	if flag&(hasIDs|isShared) == 0 {
		return nil
	}
	o := &Origin{}
	if flag&hasIDs != 0 {
		n := d.unsigned()
		if n == 0 || n > uint64(len(d.b)) {
			d.bad = true
			return nil
		}
		o.IDs = make([]uint32, n)
		for i := range o.IDs {
			o.IDs[i] = uint32(d.unsigned())
		}
	}
	if flag&isShared != 0 {
		place := d.unsigned()
		if place >= uint64(len(shares)) {
			d.bad = true
			return nil
		}
		o.Share = shares[place]
	}
	if last != nil && last.Share == o.Share && slices.Equal(last.IDs, o.IDs) {
		return last
	}
	return o
}
