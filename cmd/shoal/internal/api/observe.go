package api

import (
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/report"
)

// Latency is a histogram of how long something took on a node.
//
// It counts from the start of the node's process.
type Latency struct {
	Node string `json:"node"`
	// acknowledge: from a PUBLISH with QoS 1 or 2 to its acknowledgement; deliver: how long such messages waited for a connected
	// subscriber; commit: from the proposal of a raft entry until it was applied, on leaders; disk: a write to the raft log, fsync
	// included.
	Of string `json:"of"`
	// Count is the number of measurements.
	Count uint64 `json:"count"`
	// Seconds is the sum of all measurements, in seconds.
	Seconds float64 `json:"seconds"`
	// Buckets: in ascending order.
	Buckets []Bucket `json:"buckets"`
}

// Bucket has the number of measurements up to a time.
type Bucket struct {
	// UpTo is a time in seconds.
	UpTo float64 `json:"up_to"`
	// Count is the number of measurements up to this time.
	Count uint64 `json:"count"`
}

func latencies(r *request) (report.Page[Latency], error) {
	list, err := r.backend.Diagnostics.Latencies(r.Context())
	return report.Page[Latency]{Items: list}, err
}

// LogLevel is the body of a request to change what nodes log, until they read their
// configuration again.
type LogLevel struct {
	Level string `json:"level" jsonschema:"enum=debug,enum=info,enum=warn,enum=error"`
	// Node is the node to change. Without it, all nodes that answer change.
	Node string `json:"node,omitempty"`
}

// Changed has the nodes that a request has changed.
type Changed struct {
	// Nodes are the nodes that have changed.
	Nodes []string `json:"nodes"`
}

var logLevels = []string{"debug", "info", "warn", "error"}

func setLogLevel(r *request, l LogLevel) (Changed, error) {
	var level slog.Level
	if !slices.Contains(logLevels, l.Level) || level.UnmarshalText([]byte(l.Level)) != nil {
		return Changed{}, &Refusal{http.StatusBadRequest, fmt.Sprintf("level %q: want %s", l.Level, strings.Join(logLevels, ", "))}
	}
	nodes, err := r.backend.Nodes.ChangeLogLevel(r.Context(), l.Node, level)
	r.logChange(err, "log-level", l.Level, "member", l.Node)
	return Changed{nodes}, err
}
