package main

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/watch"
)

var certificateExpiryDesc = prometheus.NewDesc("shoal_certificate_expiry_timestamp_seconds",
	"Earliest expiry in each certificate file in use (listeners, this node and their CAs), in seconds since 1970.", []string{"file"}, nil)

// certificateCollector is the metric with the expiry times of all certificates that the process uses.
type certificateCollector struct{ watcher *watch.Watcher }

// Describe implements prometheus.Collector.
func (certificateCollector) Describe(ch chan<- *prometheus.Desc) { ch <- certificateExpiryDesc }

// Collect implements prometheus.Collector.
func (c certificateCollector) Collect(ch chan<- prometheus.Metric) {
	for file, end := range c.watcher.Certificates() {
		ch <- prometheus.MustNewConstMetric(certificateExpiryDesc, prometheus.GaugeValue, float64(end.Unix()), file)
	}
}
