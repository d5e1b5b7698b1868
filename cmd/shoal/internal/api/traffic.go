package api

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/sys"
	"github.com/shoalmq/shoal/cluster/report"
)

const (
	// TrafficInterval is the time between two samples of the traffic.
	TrafficInterval = 10 * time.Second
	trafficWindow   = time.Hour
	// The first samples come sooner, so that a new node has something to show.
	firstTrafficSamples  = 5
	firstTrafficInterval = 2 * time.Second
)

// Traffic reads the counters of all nodes that answer.
type Traffic interface {
	Traffic(context.Context) []TrafficReading
}

// TrafficReading has the counters of a node since its process began.
type TrafficReading struct {
	Node      string
	Figures   map[string]float64 // as in report.Status
	Latencies []Latency
}

// TrafficSample is the traffic in the interval that ends at time. All figures but clients are per second.
type TrafficSample struct {
	Time time.Time `json:"time"`
	// Clients: connected clients.
	Clients float64 `json:"clients"`
	// Received: messages from clients.
	Received float64 `json:"received"`
	// Delivered: messages to clients.
	Delivered float64 `json:"delivered"`
	// Lost messages of every kind, as in /api/v1/drops. A shard's losses belong to its leader.
	Lost          float64 `json:"lost"`
	BytesReceived float64 `json:"bytes_received"`
	BytesSent     float64 `json:"bytes_sent"`
	// Latencies: by what was measured, as in GET latencies.
	Latencies map[string]Percentiles `json:"latencies,omitempty"`
	// LostMessages is the same as a number of messages, not per second.
	LostMessages uint64 `json:"lost_messages"`
	// LossesOnly: the sample is from before the first one of the node that answers. Only its losses are known.
	LossesOnly bool `json:"losses_only,omitempty"`
}

// Percentiles: seconds, estimated from a histogram.
type Percentiles struct {
	Median float64 `json:"p50"`
	P99    float64 `json:"p99"`
}

func traffic(r *request) (report.Page[TrafficSample], error) {
	samples := r.traffic.samplesOf(r.query.Node)
	if len(samples) < firstTrafficSamples { // some shards may not have answered yet
		_, _, _ = r.losses.Refresh(r.Context())
	}
	return report.Page[TrafficSample]{Items: withLosses(samples, r.losses.Events(r.query.Node), time.Now())}, nil
}

// RememberTraffic samples the traffic and the losses of the cluster until ctx ends. Each node keeps the samples of all
// nodes, so the past of a node that has died is still known.
func (s *Server) RememberTraffic(ctx context.Context) {
	for taken := 0; ; {
		if b, _ := s.current(); b != nil && b.Traffic != nil {
			var counted sync.WaitGroup                                  // both wait for a node that does not answer
			counted.Go(func() { _, _, _ = s.lossesOf(b).Refresh(ctx) }) // the next one makes up for a failure
			readings := b.Traffic.Traffic(ctx)
			if counted.Wait(); len(readings) > 0 {
				s.traffic.add(readings, time.Now())
				taken++
			}
		}
		wait := TrafficInterval
		if taken < firstTrafficSamples {
			wait = firstTrafficInterval
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
	}
}

// trafficHistory has the samples of the last hour. mu guards the rest.
type trafficHistory struct {
	mu      sync.Mutex
	last    map[string]TrafficReading  // by node
	samples map[string][]TrafficSample // by node, and "" for all together
}

// uptimeFigure is the age of a node's process in seconds, by its own monotonic clock.
const uptimeFigure = "uptime"

func (h *trafficHistory) add(readings []TrafficReading, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.samples == nil {
		h.samples = map[string][]TrafficSample{}
	}
	var all trafficSum
	last := map[string]TrafficReading{}
	for _, r := range readings {
		before, known := h.last[r.Node]
		last[r.Node] = r
		if !known || r.Figures[uptimeFigure] <= before.Figures[uptimeFigure] { // new, or restarted
			all.sample.Clients += r.Figures[sys.Connected]
			continue
		}
		var one trafficSum
		one.add(&before, &r)
		all.add(&before, &r)
		h.samples[r.Node] = append(h.samples[r.Node], one.finish(now))
	}
	if h.last != nil {
		h.samples[""] = append(h.samples[""], all.finish(now))
	}
	h.last = last
	for node, list := range h.samples {
		h.samples[node] = slices.DeleteFunc(list, func(s TrafficSample) bool { return now.Sub(s.Time) > trafficWindow })
	}
	maps.DeleteFunc(h.samples, func(_ string, list []TrafficSample) bool { return len(list) == 0 })
}

func (h *trafficHistory) samplesOf(node string) []TrafficSample {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]TrafficSample{}, h.samples[node]...)
}

// trafficSum adds up what nodes did between two readings.
type trafficSum struct {
	sample    TrafficSample
	latencies map[string]*histogram
}

func (t *trafficSum) add(before, now *TrafficReading) {
	seconds := now.Figures[uptimeFigure] - before.Figures[uptimeFigure]
	rate := func(figure string) float64 { return max(now.Figures[figure]-before.Figures[figure], 0) / seconds }
	s := &t.sample
	s.Clients += now.Figures[sys.Connected]
	s.Received += rate(sys.MessagesReceived)
	s.Delivered += rate(sys.MessagesSent)
	s.BytesReceived += rate(sys.BytesReceived)
	s.BytesSent += rate(sys.BytesSent)
	if t.latencies == nil {
		t.latencies = map[string]*histogram{}
	}
	for _, l := range now.Latencies {
		i := slices.IndexFunc(before.Latencies, func(b Latency) bool { return b.Of == l.Of })
		if i < 0 || l.Count <= before.Latencies[i].Count {
			continue
		}
		if t.latencies[l.Of] == nil {
			t.latencies[l.Of] = &histogram{upTo: map[float64]float64{}}
		}
		t.latencies[l.Of].add(&l, 1)
		t.latencies[l.Of].add(&before.Latencies[i], -1)
	}
}

func (t *trafficSum) finish(now time.Time) TrafficSample {
	s := t.sample
	s.Time, s.Latencies = now, map[string]Percentiles{}
	for of, h := range t.latencies {
		s.Latencies[of] = Percentiles{h.quantile(0.5), h.quantile(0.99)}
	}
	return s
}

// histogram has the number of measurements up to each bound, and of all.
type histogram struct {
	upTo  map[float64]float64
	count float64
}

func (h *histogram) add(l *Latency, sign float64) {
	h.count += sign * float64(l.Count)
	for _, b := range l.Buckets {
		h.upTo[b.UpTo] += sign * float64(b.Count)
	}
}

// quantile interpolates within a bucket. Beyond the last bound it returns that bound.
func (h *histogram) quantile(q float64) float64 {
	var low, below float64
	rank := q * h.count
	for _, bound := range slices.Sorted(maps.Keys(h.upTo)) {
		n := h.upTo[bound]
		if n >= rank {
			return low + (bound-low)*(rank-below)/(n-below)
		}
		low, below = bound, n
	}
	return low
}
