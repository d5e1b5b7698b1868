package histories

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("shoal_history_"+name, help, append([]string{"history"}, labels...), nil)
}

var (
	descMessages = newDesc("messages", "Messages in a history. The node that leads its shard reports this and the other metrics of histories.")
	descBytes    = newDesc("bytes", "Size of a history's messages before compression, which counts for its max-bytes.")
	descDisk     = newDesc("disk_bytes", "Size of a history's files on this node.")
	descOldest   = newDesc("oldest_seconds", "Age of the oldest message in a history. 0 if it is empty.")
	descMissing  = newDesc("missing_messages", "Messages of a history that no replica can read.")
	descStored   = newDesc("stored_total", "Messages that a history has stored.")
	descRemoved  = newDesc("removed_total", "Messages that have left a history: for max_age, for max_bytes, or earlier, because the disk was needed.", "reason")
)

// Describe implements prometheus.Collector.
func (s *Service) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descMessages, descBytes, descDisk, descOldest, descMissing, descStored, descRemoved} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (s *Service) Collect(ch chan<- prometheus.Metric) {
	for _, i := range s.node.Leads.LedHistories() {
		h, oldest := s.statusOf(i), 0.0
		if h.Messages > 0 {
			oldest = max(time.Since(h.Oldest).Seconds(), 0)
		}
		gauges := map[*prometheus.Desc]float64{
			descMessages: float64(h.Messages), descBytes: float64(h.Bytes), descDisk: float64(h.DiskBytes), descOldest: oldest, descMissing: float64(h.Missing),
		}
		for desc, value := range gauges {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, h.Name)
		}
		ch <- prometheus.MustNewConstMetric(descStored, prometheus.CounterValue, float64(i.State.Stored), h.Name)
		for reason, n := range map[string]uint64{"max_age": h.RemovedForAge, "max_bytes": h.RemovedForSize, "disk": h.RemovedForDisk} {
			ch <- prometheus.MustNewConstMetric(descRemoved, prometheus.CounterValue, float64(n), h.Name, reason)
		}
	}
}
