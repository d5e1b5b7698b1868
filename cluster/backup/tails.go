package backup

import (
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file writes the tails of long queues into a backup. It holds one block at a time.

// sessionTail is the tail of a session in the backup.
type sessionTail struct {
	client string
	row    *shoalpb.TailRow
}

// emitTails emits the records of all tails and histories.
func (x *recorder) emitTails() error {
	for _, h := range x.histories {
		if err := x.emitHistory(h); err != nil {
			return err
		}
	}
	for _, t := range x.tails {
		if err := x.emitTail(t, x.spools[t.row.Spool]); err != nil {
			return fmt.Errorf("the queue of %q: %w", t.client, err)
		}
	}
	return nil
}

func (x *recorder) emitTail(t sessionTail, v spool.View) error {
	r := &run{client: t.client}
	for _, p := range v.Parts {
		if err := x.emitTailPart(r, t.row.Marks, v, p); err != nil {
			return err
		}
	}
	for _, b := range v.Open {
		if err := x.addTailBlock(r, t.row.Marks, v, b); err != nil {
			return err
		}
	}
	return x.flushTail(r)
}

func (x *recorder) emitTailPart(r *run, marks *shoalpb.TailMarks, v spool.View, p *spool.Part) error {
	if x.travelsAsFile(p, v.Cursor) && len(marks.GetRemoved()) == 0 {
		if err := x.flushTail(r); err != nil {
			return err
		}
		x.counts.Queued += p.Len()
		return x.emitFile(r, v.ID, p)
	}
	for offset := max(p.From, v.Cursor); offset < p.To; {
		b, err := x.rows.ReadBlock(v.ID, offset)
		if err == nil && p.IsRestored() {
			b.Data, err = p.Convert(b.Data)
		}
		if err == nil {
			err = x.addTailBlock(r, marks, v, spool.Block(b))
		}
		if err != nil {
			return err
		}
		offset = b.To
	}
	return nil
}

// addTailBlock adds the messages of b that still belong to the tail to the run.
func (x *recorder) addTailBlock(to *run, marks *shoalpb.TailMarks, v spool.View, b spool.Block) error {
	next := b.From
	return spool.Scan(b.Data, func(r *spool.Record) error {
		offset := next
		if next++; offset < v.Cursor || r.IsErased() || shard.IsRemoved(marks, offset) {
			return nil
		}
		r.Message.PublishedUs = 0 // no part of the file's format
		to.add(&shoalpb.LoadRecord{
			Message: shard.Remaining(r.Message, r.At, x.clock), Flag: uint32(r.Flag &^ queue.Denied), Identifiers: r.From.List(), Share: r.From.Text(), WallMs: r.WallUs / 1000,
		})
		if !to.isFull() {
			return nil
		}
		return x.flushTail(to)
	})
}

func (x *recorder) flushTail(r *run) error {
	count, err := x.emitRun(r)
	x.counts.Queued += count
	return err
}
