// Package report gathers what operators see of the cluster: the status of this node, the overview of all nodes, the
// lists of sessions, subscriptions and retained messages, and the metrics. It also carries out operators' commands for
// sessions and retained messages, such as deleting one. The HTTP API serves its types as JSON.
//
// The cluster's own work does not depend on this package. The package does not need the broker, so it answers even
// while that refuses every client. The tables in figures.go have the metrics that are read on each request; metrics.go
// has the counters and histograms.
package report
