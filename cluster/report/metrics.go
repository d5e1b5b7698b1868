package report

import "github.com/prometheus/client_golang/prometheus"

// Metrics are the counters and histograms of the replicated side. Labels are few and bounded.
type Metrics struct {
	// Dropped counts QoS 0 messages by reason, and other messages with reasons like
	// "no_member" and "no_space".
	Dropped *prometheus.CounterVec
	// Fenced counts how often the cluster declared this node dead, DiskHangs how often its
	// disk did not answer.
	Fenced, DiskHangs prometheus.Counter
	// Hiccups counts how often this node has served again after a time without a lease.
	Hiccups prometheus.Counter
	// OpensRefused counts CONNECTs that admission refused. TakeoverAsked counts calls to other
	// nodes about connections whose session is taken over.
	OpensRefused, TakeoverAsked prometheus.Counter
	// Commits measures the time from an entry's proposal until it is applied here, by kind of
	// group. It includes quorum, fsyncs and apply.
	Commits *prometheus.HistogramVec
	// Disk measures commits of the raft log, fsync included.
	Disk prometheus.Histogram
	// Visible measures how long SUBACK waits after its commit.
	Visible prometheus.Histogram
	// Late counts lease renewals that came late, by the node that was late.
	Late *prometheus.CounterVec
	// Sent and SentBytes count what this node sends to others, by kind.
	Sent, SentBytes *prometheus.CounterVec
}

// delayBuckets are the bounds of histograms of delays, in seconds. They reach from the fsync
// of a fast disk to the delay at which clients give up.
var delayBuckets = []float64{.0005, .001, .002, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}

func NewMetrics() *Metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	counters := func(name, help, label string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
	}
	delay := func(name, help string) prometheus.HistogramOpts {
		return prometheus.HistogramOpts{Name: name, Help: help, Buckets: delayBuckets}
	}
	return &Metrics{
		Dropped:       counters("shoal_cluster_messages_dropped_total", "QoS 0 messages dropped between nodes, by reason.", "reason"),
		Fenced:        counter("shoal_cluster_fenced_total", "How often the cluster declared this node dead."),
		DiskHangs:     counter("shoal_disk_hangs_total", "How often this node stopped its raft traffic because its disk hung."),
		Hiccups:       counter("shoal_cluster_hiccups_total", "How often this node has served again after it had no lease for longer than a failover takes."),
		OpensRefused:  counter("shoal_opens_refused_total", "CONNECTs refused because too many were in progress at their shard."),
		TakeoverAsked: counter("shoal_takeover_calls_total", "Calls to other nodes about connections that are taken over."),
		Commits:       prometheus.NewHistogramVec(delay("shoal_commit_seconds", "Time from the proposal of a raft entry until it was applied, on leaders."), []string{"kind"}),
		Disk:          prometheus.NewHistogram(delay("shoal_disk_commit_seconds", "How long commits of the raft log took, fsync included.")),
		Visible:       prometheus.NewHistogram(delay("shoal_visible_seconds", "How long committed route changes took to reach all nodes.")),
		Late:          counters("shoal_lease_renewals_late_total", "Lease renewals that reached the directory's leader late.", "node"),
		Sent:          counters("shoal_cluster_sent_messages_total", "Messages sent to other nodes, by kind. One may carry many commands or many messages of clients.", "kind"),
		SentBytes:     counters("shoal_cluster_sent_bytes_total", "Bytes of the messages sent to other nodes, by kind, without those that gRPC and TLS add.", "kind"),
	}
}

// Register registers all metrics of a node, including those that are read from n on each
// request.
func (m *Metrics) Register(registry prometheus.Registerer, n *Reporter) {
	registry.MustRegister(m.Dropped, m.Fenced, m.DiskHangs, m.Hiccups, m.OpensRefused, m.TakeoverAsked, m.Commits, m.Disk, m.Visible, m.Late, m.Sent, m.SentBytes, newCollector(n))
}

// GroupKind is the value of the "kind" label for a group.
func GroupKind(id uint32) string {
	if id == 0 {
		return "directory"
	}
	return "shard"
}
