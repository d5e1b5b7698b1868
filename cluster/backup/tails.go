package backup

import (
	"fmt"
	"math"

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

func (x *recorder) emitTail(t sessionTail, v spool.View) (err error) {
	block, m := &run{client: t.client}, &shoalpb.Message{}
	var decoder spool.Decoder
	var data []byte
	for offset := v.Seek(0); offset < v.End; {
		if len(data) == 0 {
			if data, err = x.recordsAt(v, offset); err != nil {
				return err
			}
		}
		var r spool.Record
		if r, data, err = decoder.View(data, m); err != nil {
			return err
		}
		if !r.IsErased() && !shard.IsRemoved(t.row.Marks, offset) {
			m.PublishedUs = 0 // no part of the file's format
			block.add(&shoalpb.LoadRecord{
				Message: shard.Remaining(m, r.At, x.clock), Flag: uint32(r.Flag &^ queue.Denied), Identifiers: r.From.List(), Share: r.From.Text(), WallMs: r.WallUs / 1000,
			})
		}
		if offset++; len(data) == 0 {
			offset = v.Seek(offset)
		}
		if block.isFull() || offset == v.End {
			count, err := x.emitRun(block)
			if x.counts.Queued += count; err != nil {
				return err
			}
		}
	}
	return nil
}

// recordsAt returns the encoded records from an offset to the end of its block.
func (x *recorder) recordsAt(v spool.View, offset uint64) ([]byte, error) {
	var block spool.Block
	for _, b := range v.Open {
		if b.From <= offset {
			block = b
		}
	}
	if block.Data == nil {
		b, err := x.rows.ReadBlock(v.ID, offset)
		if err != nil {
			return nil, err
		}
		block = spool.Block(b)
	}
	_, rest, _ := spool.Split(block.Data, int(offset-block.From), math.MaxInt)
	return rest, nil
}
