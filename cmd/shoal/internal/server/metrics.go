package server

import (
	"io"
	"runtime"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/buildinfo"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/logqueue"
)

var certificateExpiryDesc = prometheus.NewDesc("shoal_certificate_expiry_timestamp_seconds",
	"Earliest expiry in each certificate file in use (listeners, this node and their CAs), in seconds since 1970.", []string{"file"}, nil)

var certificateDueDesc = prometheus.NewDesc("shoal_certificate_due_timestamp_seconds",
	"When a certificate file is overdue for renewal: 14 days before its expiry, or a sixth of its lifetime if that is less. Reported only in the last 14 days.", []string{"file"}, nil)

// certificateCollector is the metric with the expiry times of all certificates that the process uses.
type certificateCollector struct{ watcher *filewatch.Watcher }

// Describe implements prometheus.Collector.
func (certificateCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- certificateExpiryDesc
	ch <- certificateDueDesc
}

// Collect implements prometheus.Collector.
func (c certificateCollector) Collect(ch chan<- prometheus.Metric) {
	for file, end := range c.watcher.Certificates() {
		ch <- prometheus.MustNewConstMetric(certificateExpiryDesc, prometheus.GaugeValue, float64(end.Unix()), file)
	}
	for _, cert := range expiringCertificates(c.watcher) {
		ch <- prometheus.MustNewConstMetric(certificateDueDesc, prometheus.GaugeValue, float64(cert.Due.Unix()), cert.File)
	}
}

// buildInfo is a metric whose labels describe the program.
func buildInfo() prometheus.Collector {
	g := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "shoal_build_info", Help: "Always 1; the labels describe the program.",
		ConstLabels: prometheus.Labels{"version": buildinfo.Version(), "revision": buildinfo.Revision(), "goversion": runtime.Version()},
	})
	g.Set(1)
	return g
}

// droppedLines returns the metric of the lines that a log has lost.
func droppedLines(output io.Writer) prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "shoal_log_lines_dropped_total", Help: "Log lines that were dropped because the output was full, closed or read too slowly.",
	}, func() float64 {
		if queue, ok := output.(*logqueue.Writer); ok {
			return float64(queue.Dropped())
		}
		return 0
	})
}
