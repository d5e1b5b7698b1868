package leader

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/room"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRoomFollowsRecords: a queue that takes no more at its limit must have all the room again as soon as it was read, although
// its files are still there. Records that are in no file may not compress.
func TestRoomFollowsRecords(t *testing.T) {
	const capacity, limit = 1600, 1500
	for _, tc := range []struct {
		name                 string
		used, files, records uint64
		wantFree             uint64
	}{
		{"empty", 0, 0, 0, limit},
		{"just read", 0, 1400, 1400, limit},
		{"half read", 700, 1400, 1400, limit - 700},
		{"compressed", 1000, 100, 1000, limit - 100},
		{"new records", 1500, 100, 1000, limit - 600},
	} {
		x := roomFacts{
			group: 1, own: &shoalpb.ShardSpace{Group: 1, Used: tc.used, FileBytes: tc.files, RecordBytes: tc.records},
			disks: map[string]diskReport{"a": {DiskSpace: &shoalpb.DiskSpace{Room: new(uint64(capacity))}}},
		}
		x.usage.Used = tc.used
		if want, _ := x.decide(); want.Full-tc.used != tc.wantFree || want.Limit < want.Full {
			t.Errorf("%s: %v, want %d bytes more than %d", tc.name, want, tc.wantFree, tc.used)
		}
	}
}

// TestSmallDebtsCostFewMessages: the disk lacks room for one message, and the bill asks a little of many queues.
func TestSmallDebtsCostFewMessages(t *testing.T) {
	const queues, message, limit = 30, 1000, 30*2*1000 - 900
	x := roomFacts{
		group: 1, own: &shoalpb.ShardSpace{Group: 1}, holdings: &holdings{},
		disks: map[string]diskReport{"a": {DiskSpace: &shoalpb.DiskSpace{Room: new(room.CapacityFor(limit))}}},
	}
	x.usage.Limits = &shoalpb.Room{Disks: []*shoalpb.DiskLimit{{Node: "a", Bytes: limit, Epochs: []*shoalpb.ShardEpoch{{Group: 1}}}}}
	for i := range uint64(queues) {
		h := room.Holding{Client: fmt.Sprint("device", i), User: i, Head: 2 * message, Stored: 2 * message, Oldest: message, Spare: 1}
		holder, _ := h.Holder(1)
		x.holdings.holders, x.holdings.sources = append(x.holdings.holders, holder), append(x.holdings.sources, holdingSource{h, 1})
	}
	if want, _ := x.decide(); len(want.Evictions) != 1 {
		t.Errorf("these lose a message: %v", want.Evictions)
	}
}
