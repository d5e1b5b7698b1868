package peerquery

import (
	"maps"
	"slices"

	dto "github.com/prometheus/client_model/go"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// latencyMetrics are the histograms that the API shows, with the values of types.Latency.Of.
var latencyMetrics = map[string]string{
	"shoal_publish_ack_seconds": "acknowledge",
	"shoal_delivery_seconds":    "deliver",
	"shoal_commit_seconds":      "commit",
	"shoal_disk_commit_seconds": "disk",
}

var _ = newList(list[none, types.Latency]{path: "/api/v1/latencies", question: "latencies", local: (*Node).localLatencies})

// localLatencies reads this node's metrics, so that the API and Prometheus agree.
func (n *Node) localLatencies(none) []types.Latency {
	list := []types.Latency{}
	families, _ := n.Metrics.Gather() // what can be read; /metrics reports errors
	for _, family := range families {
		if of := latencyMetrics[family.GetName()]; of != "" {
			list = append(list, sumHistograms(n.ID, of, family.GetMetric()))
		}
	}
	return list
}

// sumHistograms adds up the histograms of a metric, which have different labels and equal buckets.
func sumHistograms(node, of string, metrics []*dto.Metric) types.Latency {
	l, upTo := types.Latency{Node: node, Of: of, Buckets: []types.Bucket{}}, map[float64]uint64{}
	for _, m := range metrics {
		h := m.GetHistogram()
		l.Count += h.GetSampleCount()
		l.Seconds += h.GetSampleSum()
		for _, b := range h.GetBucket() {
			upTo[b.GetUpperBound()] += b.GetCumulativeCount()
		}
	}
	for _, bound := range slices.Sorted(maps.Keys(upTo)) {
		l.Buckets = append(l.Buckets, types.Bucket{UpTo: bound, Count: upTo[bound]})
	}
	return l
}
