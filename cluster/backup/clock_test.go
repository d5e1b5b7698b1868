//test:package slow

package backup

import (
	"testing"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestClockAheadAtRestore: a message ages by the earlier of two clocks, the cluster's and that of the command's machine.
func TestClockAheadAtRestore(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, tc := range []struct {
		name             string
		command, cluster time.Duration // since the backup
		kept             int
	}{{"the command's is ahead", day, 0, 1}, {"the cluster's is ahead", 0, day, 1}, {"a day has passed", day, day, 0}} {
		taken, hour := time.Now().Add(-tc.command), uint64(3_600_000)
		file := written(t,
			&shoalpb.BackupBlock{Head: &shoalpb.BackupHead{Format: Format, Id: "b", AtMs: taken.UnixMilli(), Shards: 1}},
			&shoalpb.BackupBlock{Shard: &shoalpb.BackupShard{Shard: 1}},
			&shoalpb.BackupBlock{Rows: &shoalpb.Load{Retained: []*shoalpb.LoadRetained{{Message: &shoalpb.Message{Topic: "a", Payload: []byte("x"), ExpiryMs: &hour}}}}},
			&shoalpb.BackupBlock{ShardEnd: &shoalpb.BackupShardEnd{Shard: 1}}, &shoalpb.BackupBlock{End: &shoalpb.BackupEnd{}},
		)
		to := newShards(t, 1)
		r := to.restoring(t, file, -1)
		r.Now = taken.Add(tc.cluster)
		if err := r.Run(t.Context()); err != nil || to.retainedCount() != tc.kept {
			t.Errorf("%s: %d messages are kept: %v", tc.name, to.retainedCount(), err)
		}
	}
}
