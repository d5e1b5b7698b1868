package admin

import (
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster"
)

// Latency says how long something took on a node since its process began. It is a histogram.
type Latency struct {
	Node string `json:"node"`
	// Of says what was measured: "acknowledge" for published messages, "deliver" for messages that
	// waited for their subscriber, "commit" for raft entries, and "disk" for writes to the raft log.
	Of string `json:"of"`
	// Count is how often it was measured, Seconds the sum.
	Count   uint64   `json:"count"`
	Seconds float64  `json:"seconds"`
	Buckets []Bucket `json:"buckets"`
}

// Bucket counts the measurements of at most UpTo seconds.
type Bucket struct {
	UpTo  float64 `json:"up_to"`
	Count uint64  `json:"count"`
}

func latencies(r *request) (cluster.Page[Latency], error) {
	list, err := r.backend.Diagnostics.Latencies(r.Context())
	return cluster.Page[Latency]{Items: list}, err
}

// LogLevel is the body of a request to change what nodes log, until they read their
// configuration again.
type LogLevel struct {
	Level string `json:"level"`
	// Node is the node to change; all nodes if it is empty.
	Node string `json:"node,omitempty"`
}

// Changed lists the nodes that a request has changed.
type Changed struct {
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
