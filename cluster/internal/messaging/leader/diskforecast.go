package leader

import (
	"cmp"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// diskLevel is one measurement of a shard's tails, and of the disk that has the least room for them.
type diskLevel struct {
	share       *capacity.Outlook
	own         *shoalpb.ShardSpace
	maxByMemory uint64 // see shard.DiskUsage
	isAuto      bool   // the largest tail has that policy
}

// room returns how many more bytes of files the shard may have.
func (d *diskLevel) room() uint64 {
	allowed := d.share.Allowed
	if d.isAuto && len(d.share.Left) == 0 { // it has no quota yet, which will leave a fifth to others
		allowed -= allowed / 5
	}
	return quota.Free(allowed, capacity.Compressed(d.own))
}

// isFull reports whether the tail of a client has no room for another file.
func (d *diskLevel) isFull(client string) bool {
	const fileBytes = 4 << 20
	left, known := d.share.Left[client]
	return known && left <= min(d.share.Allowed/32, fileBytes)
}

// limit returns the one that the tails reach first.
func (d *diskLevel) limit() shoalpb.Limit {
	if d.recordRoom() == 0 || capacity.Scale(d.recordRoom(), capacity.Compressed(d.own), d.own.Used) < d.room() && d.own.RecordBytes > 0 {
		return shoalpb.LimitFiles
	}
	return shoalpb.LimitDisk
}

func (d *diskLevel) recordRoom() uint64 {
	return quota.Free(d.maxByMemory-d.maxByMemory/16, d.own.Used)
}

// expectShortQueues adds to f when a crowd of growing queues without tails will have used up its room on disk.
func (t *trends) expectShortQueues(f *forecast, growing []shard.QueueLevel, d *capacity.Outlook, now time.Time) {
	// Of fewer, each gets a tail before it takes much, and then its messages are compressed.
	const crowd = 8
	switch {
	case d == nil:
	case len(growing) < crowd:
		t.heads.restart(d.Heads, now)
	default:
		t.heads.add(d.Heads, now)
		f.expectShared(growing, shoalpb.LimitDisk, t.heads.timeLeft(d.ForHeads))
	}
}

// diskTrend follows how fast a shard's tails use up its share of the disk. It looks days ahead, so it averages over
// minutes: devices report in waves, and a slow reader takes its records in large steps.
type diskTrend struct {
	last *diskLevel
	// records and others are growth per second: of the shard's records, and of the other shards' files.
	records, others float64
	// ratio is what a byte of records has taken in the latest files, 0 if that is not known.
	ratio float64
	// samples counts the measurements in the averages, grown those with growth, and still those since the last of these.
	samples, grown, still int
}

// next adds a measurement, and returns the time until the share is used up, 0 if it will not be.
func (t *diskTrend) next(d *diskLevel, seconds float64) time.Duration {
	last := t.last
	if d == nil || last == nil {
		*t = diskTrend{last: d}
		return 0
	}
	if t.last = d; d.own.RecordBytes > last.own.RecordBytes && d.own.FileBytes > last.own.FileBytes {
		t.ratio = min(float64(d.own.FileBytes-last.own.FileBytes)/float64(d.own.RecordBytes-last.own.RecordBytes), 1)
	}
	if t.samples, t.still = t.samples+1, t.still+1; d.own.Used > last.own.Used {
		t.grown, t.still = t.grown+1, 0
	}
	average := func(mean float64, from, to uint64) float64 {
		return mean + ((float64(to)-float64(from))/seconds-mean)/float64(min(t.samples, diskTrendSamples))
	}
	t.records = average(t.records, last.own.Used, d.own.Used)
	t.others = max(average(t.others, last.share.Taken, d.share.Taken), 0)
	if t.records <= 0 || t.still > diskTrendSamples/2 {
		*t = diskTrend{last: d, ratio: t.ratio}
	}
	if t.grown < 3 { // one burst may span two measurements
		return 0
	}
	ratio := cmp.Or(t.ratio, float64(capacity.Compressed(d.own))/float64(d.own.Used))
	left := min(float64(d.room())/(t.records*ratio+t.others), float64(d.recordRoom())/t.records)
	if left >= forecastHorizon.Seconds() {
		return 0
	}
	return time.Duration(left * float64(time.Second))
}
