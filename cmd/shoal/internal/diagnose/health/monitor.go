package health

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/cluster/task"
)

const (
	// interval is how often a node checks the cluster while nobody asks.
	interval = 10 * time.Second
	// A shard has no leader for a moment when one hands over to another. Check waits handoverTime for that to end.
	handoverTime  = time.Second
	handoverPause = 250 * time.Millisecond
)

var problemsDesc = prometheus.NewDesc("shoal_health_problems",
	"Present problems of the whole cluster, as shoal health lists them. All but those of the severity notice need action. Up to 10 s old.",
	[]string{"kind", "severity"}, nil)

// Monitor checks a cluster. It is a prometheus.Collector, and safe for concurrent use.
type Monitor struct {
	// Gather asks all nodes.
	Gather func(context.Context) *Facts

	// Checked, if not nil, gets the result of each regular check.
	Checked func(Report)

	latest atomic.Pointer[Report]
}

// Run checks regularly until ctx ends, for the metric and for the times at which problems begin.
func (m *Monitor) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-task.NextBeat(interval):
			if r := m.Check(ctx); m.Checked != nil {
				m.Checked(r)
			}
		}
	}
}

// Check asks all nodes now. The caller must not change the result.
func (m *Monitor) Check(ctx context.Context) Report {
	began, f := time.Now(), m.Gather(ctx)
	for !f.isComplete() && len(f.Absent) == 0 && time.Since(began) < handoverTime && ctx.Err() == nil {
		task.Pause(ctx, handoverPause)
		f = m.Gather(ctx)
	}
	r := Evaluate(f)
	if ctx.Err() == nil { // otherwise nodes have had no time to answer
		m.latest.Store(&r)
	}
	return r
}

// FirstSeen returns when the problems of the latest check began.
func (m *Monitor) FirstSeen() map[string]time.Time {
	seen := map[string]time.Time{}
	if r := m.latest.Load(); r != nil {
		for _, p := range r.Problems {
			seen[p.key()] = p.Since
		}
	}
	return seen
}

// Describe implements prometheus.Collector.
func (m *Monitor) Describe(ch chan<- *prometheus.Desc) { ch <- problemsDesc }

// Collect implements prometheus.Collector. Before the first check it reports nothing, because 0 would mean healthy.
func (m *Monitor) Collect(ch chan<- prometheus.Metric) {
	r := m.latest.Load()
	if r == nil {
		return
	}
	counts := map[[2]string]float64{{"connector_stalled", string(Critical)}: 0} // when it loses messages
	for _, kind := range kinds {
		counts[[2]string{kind.name, string(kind.severity)}] = 0
	}
	for _, p := range r.Problems {
		counts[[2]string{p.Kind, string(p.Severity)}]++
	}
	for labels, n := range counts {
		ch <- prometheus.MustNewConstMetric(problemsDesc, prometheus.GaugeValue, n, labels[:]...)
	}
}
