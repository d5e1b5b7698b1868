package health

import (
	"context"
	"log/slog"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/cluster/task"
)

const (
	compareEvery = 10 * time.Second
	// logAfter gives an operator time to change the files of all nodes.
	logAfter = 5 * time.Minute
)

var differsDesc = prometheus.NewDesc("shoal_setting_differs",
	"1 for each node whose users, rules, tokens or limits differ from those of most nodes. certain is false if only password hashes differ, which may be due to their salts.",
	[]string{"setting", "node", "certain"}, nil)

// SettingsMonitor compares the nodes regularly. It is a prometheus.Collector, and logs the differences that last.
type SettingsMonitor struct {
	Compare func(context.Context) Comparison
	Log     *slog.Logger

	latest atomic.Pointer[[]Difference]
}

// lastingDifference is what Run remembers of a difference.
type lastingDifference struct {
	since    time.Time
	isLogged bool
}

// Run compares until ctx ends.
func (m *SettingsMonitor) Run(ctx context.Context) {
	known := map[string]lastingDifference{} // by Difference.Text
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(task.Beat(compareEvery)):
		}
		differences := m.Compare(ctx).Differences
		m.latest.Store(&differences)
		known = m.logLasting(known, differences)
	}
}

// logLasting logs each difference once, when it has not changed for logAfter. It returns the next value of known.
func (m *SettingsMonitor) logLasting(known map[string]lastingDifference, differences []Difference) map[string]lastingDifference {
	next := map[string]lastingDifference{}
	for _, d := range differences {
		l, isKnown := known[d.Text]
		if !isKnown {
			l.since = time.Now()
		}
		if !l.isLogged && time.Since(l.since) >= logAfter {
			l.isLogged = true
			if d.Certain {
				m.Log.Warn("nodes disagree, so a client is treated differently at each; give all nodes the same files and values", "difference", d.Text)
			} else {
				m.Log.Info("nodes may disagree; copy one password file to all nodes to be sure", "difference", d.Text)
			}
		}
		next[d.Text] = l
	}
	return next
}

// Latest returns the differences of the last comparison. The caller must not change them.
func (m *SettingsMonitor) Latest() []Difference {
	if latest := m.latest.Load(); latest != nil {
		return *latest
	}
	return nil
}

// Describe implements prometheus.Collector.
func (m *SettingsMonitor) Describe(ch chan<- *prometheus.Desc) { ch <- differsDesc }

// Collect implements prometheus.Collector.
func (m *SettingsMonitor) Collect(ch chan<- prometheus.Metric) {
	for _, d := range m.Latest() {
		for _, node := range d.outliers() {
			ch <- prometheus.MustNewConstMetric(differsDesc, prometheus.GaugeValue, 1, d.Setting, node, strconv.FormatBool(d.Certain))
		}
	}
}
