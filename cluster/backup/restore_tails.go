package backup

import (
	"cmp"
	"context"
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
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
	for loaded := map[string]uint64{}; ctx.Err() == nil; {
		b, err := from.Next()
		if err != nil || b.ShardEnd != nil {
			return err
		}
		t, load, err := r.partOf(b)
		if err != nil {
			return err
		}
		if loaded[t.Client] < t.First+uint64(len(t.Records)) {
			if loaded[t.Client], err = r.loadTail(ctx, source, t, load); err != nil {
				return err
			}
		}
		if r.backlog += uint64(len(t.Records)); r.BacklogProgress != nil {
			r.BacklogProgress(r.backlog, r.Contents.Counts.Backlog)
		}
	}
	return ctx.Err()
}

// partOf returns the run of records in a block, and the part that loads it.
func (r *Restore) partOf(b *shoalpb.BackupBlock) (*shoalpb.LoadTail, *shoalpb.Load, error) {
	packed := &shoalpb.PackedTail{Data: b.Tail.GetData(), PassedMs: r.passedMs()}
	t, size, err := raftgroup.UnpackTail(packed, maxBlockBytes)
	switch {
	case err != nil || len(t.Records) == 0 || len(t.Records) != int(b.Tail.GetRecords()):
		return nil, nil, inconsistent("a block of a long queue cannot be decoded")
	case r.PacksTails && size <= raftgroup.MaxPackedBytes:
		return t, &shoalpb.Load{PackedTail: packed}, nil
	}
	return t, &shoalpb.Load{Tails: []*shoalpb.LoadTail{t}}, nil
}

// loadTail loads a run of records, and returns how many the shard has of that tail.
func (r *Restore) loadTail(ctx context.Context, source uint32, t *shoalpb.LoadTail, load *shoalpb.Load) (uint64, error) {
	shard, end := r.shardOf(t.Client), t.First+uint64(len(t.Records))
	load.Source = source
	reply, err := r.send(ctx, shard, load)
	if err == nil && (reply.Refused != "" || reply.TailRecords < end) {
		why := cmp.Or(reply.Refused, fmt.Sprintf("it has %d messages of it instead of %d", reply.TailRecords, end))
		err = fmt.Errorf("shard %d does not accept the long queue of %q: %s", shard, t.Client, why)
	}
	return reply.GetTailRecords(), err
}
