package backup

import (
	"fmt"
	"math"

	"github.com/klauspost/compress/zstd"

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

// emitTails emits the records of all tails and histories, in Loads that have one LoadTail and nothing else.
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
	run, size := &shoalpb.LoadTail{Client: t.client}, 0
	var decoder spool.Decoder
	var data []byte
	for offset := v.Seek(0); offset < v.End; {
		if len(data) == 0 {
			if data, err = x.recordsAt(v, offset); err != nil {
				return err
			}
		}
		var r spool.Record
		size += len(data)
		if r, data, err = decoder.Decode(data); err != nil {
			return err
		}
		size -= len(data)
		if !r.IsErased() && !shard.IsRemoved(t.row.Marks, offset) {
			r.Message.PublishedUs = 0 // no part of the file's format
			run.Records = append(run.Records, &shoalpb.LoadRecord{
				Message: shard.Remaining(r.Message, r.At, x.clock), Flag: uint32(r.Flag &^ queue.Denied), Identifiers: r.From.List(), Share: r.From.Text(), WallMs: r.WallUs / 1000,
			})
		}
		if offset++; len(data) == 0 {
			offset = v.Seek(offset)
		}
		if n := uint64(len(run.Records)); n > 0 && (size >= loadBytes || offset == v.End) {
			if err := x.emit(&shoalpb.Load{Tails: []*shoalpb.LoadTail{run}}); err != nil {
				return err
			}
			x.counts.Queued, x.counts.Backlog = x.counts.Queued+n, x.counts.Backlog+n
			run, size = &shoalpb.LoadTail{Client: t.client, First: run.First + n}, 0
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

// packer makes blocks of what emitRecords emits. The zero value is ready. One goroutine uses it.
type packer struct{ encoder *zstd.Encoder }

func (p *packer) pack(l *shoalpb.Load) (*shoalpb.BackupBlock, error) {
	if len(l.Tails) == 0 {
		return &shoalpb.BackupBlock{Rows: l}, nil
	}
	data, err := l.Tails[0].MarshalVT()
	if err == nil && p.encoder == nil {
		p.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(loadBytes), zstd.WithLowerEncoderMem(true), zstd.WithAllLitEntropyCompression(true))
	}
	if err != nil {
		return nil, err
	}
	return &shoalpb.BackupBlock{Tail: &shoalpb.BackupTail{Data: p.encoder.EncodeAll(data, nil), Records: uint32(len(l.Tails[0].Records))}}, nil
}
