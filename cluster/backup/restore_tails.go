package backup

import (
	"cmp"
	"context"
	"fmt"

	"github.com/klauspost/compress/zstd"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// loadTails appends the tails of a shard of the backup to the queues of their sessions, block by block. The shards say
// how far they are, so that an interrupted restore goes on where it was, and no record is left out unnoticed.
func (r *Restore) loadTails(ctx context.Context, source uint32) error {
	start := r.Contents.Shards[source-1].tails
	if start == (position{}) {
		return nil
	}
	from, err := continueAt(r.File, start, buffered)
	if err != nil {
		return err
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBlockBytes))
	if err != nil {
		return err
	}
	defer decoder.Close()
	for loaded := map[string]uint64{}; ctx.Err() == nil; {
		b, err := from.Next()
		if err != nil || b.ShardEnd != nil {
			return err
		}
		t, err := unpackTail(decoder, b)
		if err != nil {
			return err
		}
		if loaded[t.Client] < t.First+uint64(len(t.Records)) {
			if loaded[t.Client], err = r.loadTail(ctx, source, t); err != nil {
				return err
			}
		}
		if r.backlog += uint64(len(t.Records)); r.BacklogProgress != nil {
			r.BacklogProgress(r.backlog, r.Contents.Counts.Backlog)
		}
	}
	return ctx.Err()
}

// loadTail loads a run of records, and returns how many the shard has of that tail.
func (r *Restore) loadTail(ctx context.Context, source uint32, t *shoalpb.LoadTail) (uint64, error) {
	for _, x := range t.Records {
		r.reduceExpiry(x.Message)                           // the shard counts those that have expired
		x.Message = x.Message.WithReceived(1000 * x.WallMs) // or it would lose its time when it leaves the tail
	}
	shard, end := r.shardOf(t.Client), t.First+uint64(len(t.Records))
	reply, err := r.send(ctx, shard, &shoalpb.Load{Source: source, Tails: []*shoalpb.LoadTail{t}})
	if err == nil && (reply.Refused != "" || reply.TailRecords < end) {
		why := cmp.Or(reply.Refused, fmt.Sprintf("it has %d messages of it instead of %d", reply.TailRecords, end))
		err = fmt.Errorf("shard %d does not accept the long queue of %q: %s", shard, t.Client, why)
	}
	return reply.GetTailRecords(), err
}

func unpackTail(decoder *zstd.Decoder, b *shoalpb.BackupBlock) (*shoalpb.LoadTail, error) {
	t := &shoalpb.LoadTail{}
	data, err := decoder.DecodeAll(b.Tail.Data, nil)
	if err != nil || t.UnmarshalVT(data) != nil || len(t.Records) == 0 || len(t.Records) != int(b.Tail.GetRecords()) {
		return nil, inconsistent("a block of a long queue cannot be decoded")
	}
	return t, nil
}
