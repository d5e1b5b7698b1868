package peerquery

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/sys"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
)

var _ = newReport("/api/v1/traffic", func(n *Node, ctx context.Context, p Params) (report.Page[types.TrafficSample], error) {
	samples := n.traffic.samplesOf(p.Node)
	if len(samples) < firstTrafficSamples { // some shards may not have answered yet
		_, _, _ = n.Losses.Refresh(ctx)
	}
	return report.Page[types.TrafficSample]{Items: withLosses(samples, n.Losses.Events(p.Node), time.Now())}, nil
}, "node")

var askTraffic = newQuestion("traffic", (*Node).localTraffic)

// RememberTraffic samples the traffic and the losses of the cluster until ctx ends. Each node keeps the samples of all
// nodes, so the past of a node that has died is still known.
func (n *Node) RememberTraffic(ctx context.Context) {
	for taken := 0; ; {
		var counted sync.WaitGroup                             // both wait for a node that does not answer
		counted.Go(func() { _, _, _ = n.Losses.Refresh(ctx) }) // the next one makes up for a failure
		readings, _ := askTraffic.all(ctx, n, none{})          // a failure leaves a gap
		if counted.Wait(); len(readings) > 0 {
			n.traffic.add(readings.list(), time.Now())
			taken++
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

func (n *Node) localTraffic(none) TrafficReading {
	return TrafficReading{Node: n.ID, Figures: n.Broker.Figures(), Latencies: n.localLatencies(none{})}
}

const (
	// TrafficInterval is the time between two samples of the traffic.
	TrafficInterval = 10 * time.Second
	trafficWindow   = time.Hour
	// The first samples come sooner, so that a new node has something to show.
	firstTrafficSamples  = 5
	firstTrafficInterval = 2 * time.Second
)

// TrafficReading has the counters of a node since its process began.
type TrafficReading struct {
	Node      string
	Figures   map[string]float64 // as in report.Status
	Latencies []types.Latency
}

// trafficHistory has the samples of the last hour. mu guards the rest.
type trafficHistory struct {
	mu      sync.Mutex
	last    map[string]TrafficReading        // by node
	samples map[string][]types.TrafficSample // by node, and "" for all together
}

// uptimeFigure is the age of a node's process in seconds, by its own monotonic clock.
const uptimeFigure = "uptime"

func (h *trafficHistory) add(readings []TrafficReading, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.samples == nil {
		h.samples = map[string][]types.TrafficSample{}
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
		h.samples[node] = slices.DeleteFunc(list, func(s types.TrafficSample) bool { return now.Sub(s.Time) > trafficWindow })
	}
	maps.DeleteFunc(h.samples, func(_ string, list []types.TrafficSample) bool { return len(list) == 0 })
}

func (h *trafficHistory) samplesOf(node string) []types.TrafficSample {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]types.TrafficSample{}, h.samples[node]...)
}

// trafficSum adds up what nodes did between two readings.
type trafficSum struct {
	sample    types.TrafficSample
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
		i := slices.IndexFunc(before.Latencies, func(b types.Latency) bool { return b.Of == l.Of })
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

func (t *trafficSum) finish(now time.Time) types.TrafficSample {
	s := t.sample
	s.Time, s.Latencies = now, map[string]types.Percentiles{}
	for of, h := range t.latencies {
		s.Latencies[of] = types.Percentiles{Median: h.quantile(0.5), P99: h.quantile(0.99)}
	}
	return s
}

// histogram has the number of measurements up to each bound, and of all.
type histogram struct {
	upTo  map[float64]float64
	count float64
}

func (h *histogram) add(l *types.Latency, sign float64) {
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

// withLosses spreads each loss over the samples of its time. For losses up to the first sample, it
// puts more samples in front. Both lists are in the order of time.
func withLosses(samples []types.TrafficSample, events []losses.Event, now time.Time) []types.TrafficSample {
	if len(events) == 0 {
		return samples
	}
	if len(samples) == 0 {
		samples = []types.TrafficSample{{Time: now, LossesOnly: true}}
	}
	var earlier []types.TrafficSample
	for at := samples[0].Time; !at.Before(events[0].Time) || len(earlier)+len(samples) < 2; {
		at = at.Add(-TrafficInterval)
		earlier = append(earlier, types.TrafficSample{Time: at, LossesOnly: true})
	}
	slices.Reverse(earlier)
	samples = slices.Concat(earlier, samples)
	for _, e := range events {
		first, _ := slices.BinarySearchFunc(samples, e.From, func(s types.TrafficSample, t time.Time) int { return s.Time.Compare(t) })
		for i, spread := max(first, 1), uint64(0); i < len(samples) && spread < e.Messages; i++ {
			s := &samples[i]
			part := e.Until(s.Time) - spread
			s.LostMessages, spread = s.LostMessages+part, spread+part
			s.Lost = float64(s.LostMessages) / s.Time.Sub(samples[i-1].Time).Seconds()
		}
	}
	return samples
}
