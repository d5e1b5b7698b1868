package delivery

import (
	"math"
	"slices"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/session"
)

// This file takes the entries of a durable session's queue from its shard.

// Deliver takes entries as session.Sink.Deliver describes them.
func (t *Turn) Deliver(entries []session.Delivery) {
	if !t.env.Serving {
		for i := range entries {
			if entries[i].Seq == 0 { // the other entries stay in their shard
				t.ready.Counts.Matched++
				t.count(Closed)
			}
		}
		return
	}
	var f *message.Fanout // most batches need none
	q, now := t.ensureQueue(), t.env.Now
	first := q.session.SentHi() == 0 && q.lastQoS0Entry == 0 && q.shardBacklog == nil
	if q.session.InFlight()+len(q.qos0Entries) == 0 {
		q.lastProgress = now
	}
	for i := range entries {
		d := &entries[i]
		if i == len(entries)-1 && d.Seq != 0 {
			t.recordShardBacklog(d, first)
			q.window.SetCommitTime(d.CommitTime.Duration())
		}
		if d.Report {
			q.reports = append(q.reports, d.Seq)
		}
		if d.Seq == 0 {
			t.ready.Counts.Matched++
		}
		if t.followsEarly(d) || t.isEarly(d) {
			t.keepEarly(d)
		} else {
			t.accept(&f, d)
		}
	}
	if f != nil {
		f.Free()
	}
	t.Resume()
}

// accept takes a delivery for which the client is ready. It sets *f if it needs one, and the caller frees that.
func (t *Turn) accept(f **message.Fanout, d *session.Delivery) {
	q := t.s.queue
	if d.QoS == 0 && !d.Released && t.isResuming() {
		q.firstQoS0 = min(q.firstQoS0+1, resumeMessages)
	}
	if d.Seq != 0 {
		t.addEntry(d)
		return
	}
	if t.noteQueueEnd(d.After); t.mustDelay(d) {
		t.delay(*d)
		return
	}
	if *f == nil {
		*f = message.NewFanout(nil)
	}
	t.sendQoS0(*f, d, q.session.Queued() > 0)
}

func (t *Turn) addEntry(d *session.Delivery) {
	q := t.s.queue
	if q.delayed != nil {
		q.delayed.absentTo = 0
	}
	switch {
	case d.QoS == 0:
		t.addQoS0Entry(*d)
	case d.Released: // the session keeps no message
		q.session.Deliver(*d)
	case d.Seq > q.session.LastSeq(): // otherwise a new leader has sent it again
		q.session.Deliver(t.toQueued(d))
		if q.setDeadline(d.Seq, d, t.env.Now); d.Retain {
			q.letCatchUp(t.env.Now)
		}
	}
}

// addQoS0Entry takes a retained message of QoS 0.
func (t *Turn) addQoS0Entry(d session.Delivery) {
	q := t.s.queue
	if d.Seq <= q.lastQoS0Entry {
		return
	}
	q.lastQoS0Entry, d.Message = d.Seq, t.keep(&d)
	q.setDeadline(d.Seq, &d, t.env.Now)
	q.qos0Entries = append(q.qos0Entries, d)
	q.extraBytes += session.ContentBytes(&d)
}

// sendQoS0Entry sends the first of qos0Entries.
func (t *Turn) sendQoS0Entry() {
	q := t.s.queue
	d := q.qos0Entries[0]
	t.sendPostponed(&d)
	defer q.release(d.Message)
	q.qos0Entries[0] = session.Delivery{}
	q.qos0Entries = q.qos0Entries[1:]
	q.extraBytes -= session.ContentBytes(&d)
	q.lastProgress = t.env.Now // there was room in the output
	if !t.sendPublish(&session.Send{Delivery: d}, t.env.mayReceive(d.Message)) {
		return
	}
	if t.env.Watched {
		t.note(Note{Kind: NoteQoS0Entry, Message: d.Message})
	}
	t.finish(d.Seq)
}

// isQoS0EntryNext reports whether one of qos0Entries comes before the next one of QoS 1 or 2. That
// may be a newer one of the same topic.
func (q *queue) isQoS0EntryNext() bool {
	return len(q.qos0Entries) > 0 && q.qos0Entries[0].Seq < q.session.FirstQueued()
}

// sentHi returns the highest Seq up to which everything was sent. No message of QoS 1 or 2 above it
// was: see isQoS0EntryNext.
func (q *queue) sentHi() uint64 {
	if len(q.qos0Entries) > 0 {
		return min(q.session.SentHi(), q.qos0Entries[0].Seq-1)
	}
	return q.session.SentHi()
}

// takeSentReport returns the last entry for which Link.Sent is due, 0 if there is none.
func (q *queue) takeSentReport() (seq uint64) {
	if len(q.reports) == 0 {
		return 0
	}
	waits := uint64(math.MaxUint64) // the first entry that was not sent
	if first := q.session.FirstQueued(); first > 0 {
		waits = first
	}
	if len(q.qos0Entries) > 0 {
		waits = min(waits, q.qos0Entries[0].Seq)
	}
	if first := q.early.firstEntry(); first > 0 {
		waits = min(waits, first)
	}
	q.reports = slices.DeleteFunc(q.reports, func(report uint64) bool {
		if report >= waits {
			return false
		}
		seq = max(seq, report)
		return true
	})
	return seq
}
