package peerquery

import (
	"math"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/sys"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// TestTrafficHistory: the samples cover an hour. They keep the past of a node that died, and its restart is no spike.
func TestTrafficHistory(t *testing.T) {
	t.Parallel()
	// A node gets 5 messages a second. It acknowledges 4 of them within 10 ms, and one within 100 ms.
	reading := func(node string, uptime uint64) TrafficReading {
		return TrafficReading{
			Node: node, Figures: map[string]float64{uptimeFigure: float64(uptime), sys.Connected: 2, sys.MessagesReceived: float64(5 * uptime)},
			Latencies: []types.Latency{{Of: "acknowledge", Count: 5 * uptime, Buckets: []types.Bucket{{UpTo: 0.01, Count: 4 * uptime}, {UpTo: 0.1, Count: 5 * uptime}}}, {Of: "disk", Count: 9}},
		}
	}
	var h trafficHistory
	start := time.Now()
	for second := uint64(0); second <= 7200; second += 10 {
		readings := []TrafficReading{reading("a", 100+second)}
		if second < 7000 {
			readings = append(readings, reading("b", 100+second))
		} else if second >= 7100 {
			readings = append(readings, reading("b", second-7099))
		}
		if second < 100 {
			readings = append(readings, reading("removed", 100+second))
		}
		h.add(readings, start.Add(time.Duration(second)*time.Second))
	}
	all := h.samplesOf("")
	if len(all) != 361 || len(h.samplesOf("b")) != 350 || len(h.samples) != 3 {
		t.Fatalf("%d samples, %d of b, %d lists", len(all), len(h.samplesOf("b")), len(h.samples))
	}
	for _, s := range all {
		second, want := s.Time.Sub(start).Seconds(), 10.0
		if second >= 7000 && second <= 7100 {
			want = 5
		}
		p := s.Latencies["acknowledge"]
		if s.Received != want || len(s.Latencies) != 1 || math.Abs(p.Median-0.00625) > 1e-9 || math.Abs(p.P99-0.0955) > 1e-9 {
			t.Fatalf("at %v s: %+v; want %v messages a second", second, s, want)
		}
	}
}
