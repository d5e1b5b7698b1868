package leader

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestForecast measures a queue every ten seconds, beside one that is full. Its messages have 100 bytes.
func TestForecast(t *testing.T) {
	const much = 1 << 30
	for _, tc := range []struct {
		name                    string
		messages, bytes, shared int // the limits
		lengths                 []int
		want                    session.QueueForecast
	}{
		{"messages", 1000, much, much, []int{100, 200, 300}, session.QueueForecast{Client: "c", Limit: shoalpb.LimitMessages, Left: 70 * time.Second}},
		{"bytes", 1000, 50_000, much, []int{100, 200, 300}, session.QueueForecast{Client: "c", Limit: shoalpb.LimitBytes, Left: 20 * time.Second}},
		{"all queues", 1000, much, 410, []int{100, 200, 300}, session.QueueForecast{Client: "c", Limit: shoalpb.LimitTotal, Left: 10 * time.Second}},
		{"a pause", 1050, much, much, []int{100, 200, 300, 300}, session.QueueForecast{Client: "c", Limit: shoalpb.LimitMessages, Left: 100 * time.Second}},
		{"an old backlog", 1000, much, 1000, []int{900, 900, 900}, session.QueueForecast{}},
		{"one burst", 1000, much, 1000, []int{100, 900, 900}, session.QueueForecast{}},
		{"the client reads", 1000, much, 1000, []int{100, 200, 300, 299}, session.QueueForecast{}},
	} {
		var x trends
		var got session.QueueForecast
		for i, n := range tc.lengths {
			full := shard.QueueLevel{Client: "full", Messages: min(8+i, 10), MaxMessages: 10, Bytes: 10, MaxBytes: much}
			used := n + 10
			f := x.next(queueLevels{
				queues: []shard.QueueLevel{full, {Client: "c", Messages: n, MaxMessages: tc.messages, Bytes: 100 * n, MaxBytes: tc.bytes}},
				used:   uint64(used), left: uint64(tc.shared - used),
			}, time.Unix(int64(10*i), 0))
			got = f.first
		}
		if got != tc.want {
			t.Errorf("%s: %+v, want %+v", tc.name, got, tc.want)
		}
	}
}

// TestCrowdAtTheLimitForAllQueues: while that drops messages, nobody is told that the disks last for days.
func TestCrowdAtTheLimitForAllQueues(t *testing.T) {
	for _, isAtTotal := range []bool{false, true} {
		var x trends
		var f *forecast
		for i, used := range []uint64{900, 950, 990, 940} { // the last round follows a trim
			levels := queueLevels{used: used, left: 1000 - used, isAtTotal: isAtTotal && i == 3, room: &capacity.Outlook{Heads: uint64(1000 * i), ForHeads: 1 << 25}}
			for k := range 20 {
				levels.queues = append(levels.queues, shard.QueueLevel{Client: fmt.Sprint(k), Messages: 5 + i, MaxMessages: shoalpb.NoLimit, MaxBytes: 1 << 30})
			}
			f = x.next(levels, time.Unix(int64(10*i), 0))
		}
		if (f.first.Limit == shoalpb.LimitDisk) == isAtTotal || (f.LongestLeft == 0) != isAtTotal {
			t.Errorf("at the limit: %t, forecast: %+v", isAtTotal, f)
		}
	}
}

// TestNoForecastForQueueThatDrops: neither its own limits nor that of all queues "will be" reached.
func TestNoForecastForQueueThatDrops(t *testing.T) {
	for _, maxMessages := range []int{400, 1000} { // with 1000, large messages do not fit, although average ones do
		var x trends
		for i, n := range []int{100, 200, 300, 400, 400} {
			f := x.next(queueLevels{
				queues: []shard.QueueLevel{
					{Client: "c", Messages: n, MaxMessages: maxMessages, Bytes: 100 * n, MaxBytes: 41_000},
					{Client: "idle", Messages: 1, MaxMessages: 10, Bytes: 1, MaxBytes: 10},
				},
				used: uint64(n + 1), left: uint64(2000 - n), dropping: map[string]bool{"c": n == 400 && maxMessages > n},
			}, time.Unix(int64(10*i), 0))
			if (f.first.Client == "c") != (n == 300) || i == 4 && f.Filling.Count > 0 || (f.Full.Count == 1) != (n == maxMessages) {
				t.Errorf("measurement %d with a limit of %d: %+v", i, maxMessages, f)
			}
		}
	}
}

// TestOutlookIsBounded: of many queues that fill, it counts all and names the most urgent.
func TestOutlookIsBounded(t *testing.T) {
	const count = 10_000
	var x trends
	var f *forecast
	for step := 1; step <= 3; step++ {
		levels := queueLevels{left: 1 << 40}
		for i := range count {
			levels.queues = append(levels.queues, shard.QueueLevel{Client: fmt.Sprint(i), Messages: 100 * step, MaxMessages: 2*count - i, MaxBytes: 1})
		}
		f = x.next(levels, time.Unix(int64(step), 0))
	}
	if q := f.Filling; q.Count != count || len(q.Named) != maxOutlookQueues || q.Named[0].Client != fmt.Sprint(count-1) {
		t.Errorf("%+v", q)
	}
}

// TestQueueThatBlocksIsFull: although it leaves a part of a shared limit to others, or is too short to be measured.
func TestQueueThatBlocksIsFull(t *testing.T) {
	long := shard.QueueLevel{Client: "worker", Messages: 1200, MaxMessages: 1 << 30, Bytes: 1 << 20, MaxBytes: 1 << 30}
	for limit, x := range map[shoalpb.Limit]queueLevels{
		shoalpb.LimitTotal: {queues: []shard.QueueLevel{long}, used: 1200, left: 700, countsTails: true},
		shoalpb.LimitDisk:  {used: 8, left: 100_000},
	} {
		x.blocking = map[string]bool{"worker": true}
		if full := new(trends).next(x, time.Now()).Full.Named; len(full) != 1 || full[0].Client != "worker" || full[0].Limit != limit {
			t.Errorf("want %s, but full are %+v", limit, full)
		}
	}
}
