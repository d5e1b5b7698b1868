package questions

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"

	dto "github.com/prometheus/client_model/go"

	"github.com/shoalmq/shoal/cmd/shoal/admin"
)

// latencyMetrics are the histograms that the API shows, with the values of admin.Latency.Of.
var latencyMetrics = map[string]string{
	"shoal_publish_ack_seconds": "acknowledge",
	"shoal_delivery_seconds":    "deliver",
	"shoal_commit_seconds":      "commit",
	"shoal_disk_commit_seconds": "disk",
}

// localLatencies reads this node's metrics, so that the API and Prometheus agree.
func localLatencies(n *Node) []admin.Latency {
	list := []admin.Latency{}
	families, _ := n.Metrics.Gather() // what can be read; /metrics reports errors
	for _, family := range families {
		if of := latencyMetrics[family.GetName()]; of != "" {
			list = append(list, sumHistograms(n.ID, of, family.GetMetric()))
		}
	}
	return list
}

// sumHistograms adds up the histograms of a metric, which have different labels and equal buckets.
func sumHistograms(node, of string, metrics []*dto.Metric) admin.Latency {
	l, upTo := admin.Latency{Node: node, Of: of, Buckets: []admin.Bucket{}}, map[float64]uint64{}
	for _, m := range metrics {
		h := m.GetHistogram()
		l.Count += h.GetSampleCount()
		l.Seconds += h.GetSampleSum()
		for _, b := range h.GetBucket() {
			upTo[b.GetUpperBound()] += b.GetCumulativeCount()
		}
	}
	for _, bound := range slices.Sorted(maps.Keys(upTo)) {
		l.Buckets = append(l.Buckets, admin.Bucket{UpTo: bound, Count: upTo[bound]})
	}
	return l
}

// setLogLevel changes the level of one node, or of all that answer if node is empty, until their
// next reload. It returns the names of the changed nodes.
func setLogLevel(ctx context.Context, n *Node, node string, level slog.Level) ([]string, error) {
	text, err := json.Marshal(level)
	if err != nil {
		return nil, err
	}
	if node != "" {
		_, err := n.Cluster.Ask(ctx, node, askLogLevel, text)
		return []string{node}, Refusal(err)
	}
	answers, err := n.Cluster.AskAll(ctx, askLogLevel, text)
	return slices.Sorted(maps.Keys(answers)), err
}
