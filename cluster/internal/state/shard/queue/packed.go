package queue

import "github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"

// packed is the only entry of a queue, in a fifth of the memory of entries with a segment. A sleeping device mostly has
// one message or none. Whether a queue is packed is not part of the state: methods that read know both forms, and those
// that change a queue unpack it first.
type packed struct {
	ref     Ref
	seq     uint64
	session statefile.Object
	pool    *Pool
}

// Pack makes a queue small if it has one entry, which is unsent and counts only for Len and Bytes. Earlier results of Find
// and Next are void afterwards.
func (q *Queue) Pack(p *Pool) {
	e := q.entries
	if e == nil || e.unfinished != 1 || e.base != q.NextSeq-1 || e.sent+e.qos0+e.values+e.heavy+e.rows > 0 || e.unseen > 0 {
		return
	}
	r := q.Find(e.base)
	if r.From.IsShared() {
		return
	}
	q.entries, q.packed = nil, &packed{*r, e.base, e.session, p}
	*r = Ref{}
	p.recycle(e)
	p.packed++
}

// unpack returns the entries for a change, nil if there are none.
func (q *Queue) unpack() *entries {
	if x := q.packed; x != nil {
		q.entries, q.packed = x.pool.take(x.session, x.seq), nil
		q.entries.push(x.pool, x.seq, x.ref)
		q.entries.count(q.SentHi, x.seq, &x.ref)
		x.pool.packed--
	}
	return q.entries
}
