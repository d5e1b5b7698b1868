package capacity

import (
	"fmt"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

func oneDisk(capacity uint64) map[string]Disk {
	return map[string]Disk{"a": {DiskSpace: &shoalpb.DiskSpace{Room: &capacity}}}
}

// factsAt returns the facts of a shard that is alone on a disk, whose limit is in force.
func factsAt(limit uint64, sources ...Source) *facts {
	f := &facts{Disks: oneDisk(capacityFor(limit)), Own: NewReport(sources, 0)}
	f.Space = &shoalpb.ShardSpace{Group: 1}
	f.Quotas = &shoalpb.Room{Disks: []*shoalpb.DiskLimit{{Node: "a", Bytes: limit, Epochs: []*shoalpb.ShardEpoch{{Group: 1}}}}}
	return f
}

// TestQuotaFollowsRecords: a queue that takes no more at its quota must have all the space again as soon as it was read, although
// its files are still there. Records that are in no file may not compress.
func TestQuotaFollowsRecords(t *testing.T) {
	const capacity, limit = 1600, 1500
	for _, tc := range []struct {
		name                 string
		used, files, records uint64
		wantFree, wantLimit  uint64 // the limit of one queue is three quarters of the capacity, plus what compression has saved
	}{
		{"empty", 0, 0, 0, limit, 1200},
		{"just read", 0, 1400, 1400, limit, 1200},
		{"half read", 700, 1400, 1400, limit - 700, 1200},
		{"compressed", 1000, 100, 1000, limit - 100, 2100},
		{"new records", 1500, 100, 1000, limit - 600, 2100},
	} {
		f := facts{Disks: oneDisk(capacity)}
		f.Space, f.Stored = &shoalpb.ShardSpace{Group: 1, Used: tc.used, FileBytes: tc.files, RecordBytes: tc.records}, tc.used
		if want := f.plan().Room; want.Full-tc.used != tc.wantFree || want.Limit != tc.wantLimit {
			t.Errorf("%s: %v, want %d bytes more than %d", tc.name, want, tc.wantFree, tc.used)
		}
	}
}

// TestSmallExcessCostsFewMessages: the disk lacks space for one message, and many queues have to free a little each.
func TestSmallExcessCostsFewMessages(t *testing.T) {
	const queues, message = 30, 1000
	var sources []Source
	for i := range uint64(queues) {
		sources = append(sources, Source{Holding{Client: fmt.Sprint("device", i), User: i, Head: 2 * message, Stored: 2 * message, Oldest: message, Spare: 1}, 1})
	}
	if want := factsAt(queues*2*message-900, sources...).plan().Room; len(want.Evictions) != 1 {
		t.Errorf("these lose a message: %v", want.Evictions)
	}
}

// TestReadingEvictsNothing: a tenth of a full tail is in the head now, where it is not compressed.
func TestReadingEvictsNothing(t *testing.T) {
	for _, isRead := range []bool{true, false} {
		h := Holding{Client: "app", Head: 10_000, Records: 90_000, Stored: 100_000, Spare: 1, IsRead: isRead}
		if want := factsAt(10_000, Source{h, 0.1}).plan().Room; (len(want.Evictions) == 0) != isRead {
			t.Errorf("its client is connected: %t; evictions: %v", isRead, want.Evictions)
		}
	}
}

// TestQuotaDoesNotFollowExcess: publishers that cannot be blocked, such as bridges, would otherwise fill the disk bit by bit.
func TestQuotaDoesNotFollowExcess(t *testing.T) {
	for _, stored := range []uint64{1600, 1700, 3000} {
		f := factsAt(1500, Source{Holding{Client: "app", Records: stored, Stored: stored}, 1})
		f.Stored = stored
		if want := f.plan().Room; want.Limit != want.Capacity {
			t.Errorf("with %d bytes: %v", stored, want)
		}
	}
}

// TestStoppedQueuesStopNoOtherOwner: the disk is full, and the application is too small for a quota of its own. Only of a crowd of
// owners, which no report can list, must all unlisted queues stop.
func TestStoppedQueuesStopNoOtherOwner(t *testing.T) {
	for _, tc := range []struct {
		owners, queues uint64
		stopsAll       bool
	}{{1, 12, false}, {3, 12, false}, {100, 100, true}} {
		sources := []Source{{Holding{Client: "app", User: 1000, Records: 10, Stored: 10}, 1}}
		for i := range tc.queues {
			bytes := 12_000 / tc.queues
			sources = append(sources, Source{Holding{Client: fmt.Sprint("device", i), User: i % tc.owners, Records: bytes, Stored: bytes}, 1})
		}
		f := factsAt(11_500, sources...)
		want := f.plan().Room
		if greedy, app := QuotaOf(want, "unlisted", 0, true), QuotaOf(want, "app", 1000, true); greedy > 12_000/tc.queues || (app != noQuota) != tc.stopsAll {
			t.Errorf("%d owners: their queues may have %d bytes, and the application %d", tc.owners, greedy, app)
		}
	}
}
