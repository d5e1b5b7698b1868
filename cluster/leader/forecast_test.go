package leader

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/shard"
)

// TestForecast measures a queue every ten seconds, beside one that is full. Its messages have 100 bytes.
func TestForecast(t *testing.T) {
	const much = 1 << 30
	for _, tc := range []struct {
		name                    string
		messages, bytes, shared int // the limits
		lengths                 []int
		want                    forecast
	}{
		{"messages", 1000, much, much, []int{100, 200, 300}, forecast{"c", shard.LimitMessages, 70 * time.Second}},
		{"bytes", 1000, 50_000, much, []int{100, 200, 300}, forecast{"c", shard.LimitBytes, 20 * time.Second}},
		{"all queues", 1000, much, 410, []int{100, 200, 300}, forecast{"c", shard.LimitTotal, 10 * time.Second}},
		{"a pause", 1050, much, much, []int{100, 200, 300, 300}, forecast{"c", shard.LimitMessages, 100 * time.Second}},
		{"an old backlog", 1000, much, 1000, []int{900, 900, 900}, forecast{}},
		{"one burst", 1000, much, 1000, []int{100, 900, 900}, forecast{}},
		{"the client reads", 1000, much, 1000, []int{100, 200, 300, 299}, forecast{}},
	} {
		var x trends
		var got forecast
		for i, n := range tc.lengths {
			full := shard.QueueLevel{Client: "full", Messages: min(8+i, 10), MaxMessages: 10, Bytes: 10, MaxBytes: much}
			used := n + 10
			f := x.next(queueLevels{
				queues: []shard.QueueLevel{full, {Client: "c", Messages: n, MaxMessages: tc.messages, Bytes: 100 * n, MaxBytes: tc.bytes}},
				used:   uint64(used), left: uint64(tc.shared - used),
			}, time.Unix(int64(10*i), 0))
			if got = (forecast{}); f != nil {
				got = *f
			}
		}
		if got != tc.want {
			t.Errorf("%s: %+v, want %+v", tc.name, got, tc.want)
		}
	}
}
