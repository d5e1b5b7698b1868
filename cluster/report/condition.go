package report

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
)

// Condition is what the list of problems needs to know of a node.
type Condition struct {
	HasLease bool
	CutLinks []CutLink
	// DiskLow: there is no space for new messages. DiskBusy is how long the present write of the log has taken.
	DiskLow  bool
	DiskBusy time.Duration
	DiskFree uint64
	// DiskShrunk: something else has lately taken much of the room for queues and histories.
	DiskShrunk bool
	// ClockOffsets says how far the wall clocks of other nodes are ahead. It is read only.
	ClockOffsets map[string]time.Duration
	// Downtime is nil unless this node has counted only an hour of one.
	Downtime *UnconfirmedDowntime
	// Dropped counts the messages that were lost between nodes, by the reason in the metric.
	Dropped map[string]uint64
	Shards  []ShardCondition
	// Hiccups are those of the last hour, the oldest first.
	Hiccups []Hiccup
	// Duplicates are the addresses at which other processes try to be this node.
	Duplicates []string
	// Diverged are the groups in which this node takes no part, because its disk has another history.
	Diverged []string
	Work     Work
}

// Work has sums since the start of a node.
type Work struct {
	// Commits are those of the shards that it has led, and Flushes those of its raft log.
	Commits, Flushes     uint64
	CommitTime, DiskTime time.Duration
	// SentBytes went to other nodes.
	SentBytes uint64
}

func (m *Metrics) work() (w Work) {
	w.Commits, w.CommitTime = totals(m.Commits.WithLabelValues(GroupKind(1)).(prometheus.Metric))
	w.Flushes, w.DiskTime = totals(m.Disk)
	for _, bytes := range countsByLabel(m.SentBytes) {
		w.SentBytes += bytes
	}
	return w
}

// totals reads a histogram of seconds.
func totals(histogram prometheus.Metric) (count uint64, sum time.Duration) {
	var x dto.Metric
	_ = histogram.Write(&x) // after an error both are 0
	return x.Histogram.GetSampleCount(), time.Duration(x.Histogram.GetSampleSum() * float64(time.Second))
}

// Hiccup is a time in which a node could not serve, because it had no lease.
type Hiccup struct {
	// Ago is how long ago it ended.
	Ago, Length time.Duration
	// IsLate: the process did not run for much of that time. HasClosed: it closed its clients.
	IsLate, HasClosed bool
	// WasFenced: the others went on without it. If it came back to its clients, Closed counts those that it had to close.
	WasFenced bool
	Closed    int
}

// ShardCondition describes this node's replica of a shard.
type ShardCondition struct {
	Shard   string
	Leads   bool
	NowMs   uint64 // on the shard's clock
	Losses  []shard.RecentLoss
	Outlook leader.Outlook
	// Stopping is the result of leader.Leads.Stopping.
	Stopping []shard.StoppingQueue
	Parts    *PartCondition
	// Crowded is empty unless this node leads.
	Crowded []shard.CrowdedLimit
	// Restoring: a restore has begun, and has not ended.
	Restoring bool
}

// Condition returns that of this node. It visits no sessions, and their users only while a limit is nearly reached.
func (n *Reporter) Condition() Condition {
	c := Condition{
		HasLease: n.view.Lease.IsValid(), CutLinks: n.cutLinks(), DiskLow: n.c.Disk.IsLow(), DiskBusy: n.c.Disk.Busy(), Dropped: countsByLabel(n.links.Dropped),
	}
	c.DiskShrunk = n.c.DiskShrunk != nil && n.c.DiskShrunk()
	if n.c.Duplicates != nil {
		c.Duplicates = n.c.Duplicates()
	}
	if n.c.Diverged != nil {
		c.Diverged = n.c.Diverged()
	}
	if n.c.Hiccups != nil {
		c.Hiccups = n.c.Hiccups()
	}
	if n.c.Metrics != nil {
		c.Work = n.c.Metrics.work()
	}
	c.DiskFree, _ = n.c.Disk.FreeBytes() // 0 if it is unknown
	c.Downtime = n.unconfirmedDowntime()
	if offsets := n.c.Clocks.Offsets.Load(); offsets != nil {
		c.ClockOffsets = *offsets
	}
	for _, g := range leader.Replicas(n.replicas) {
		s := ShardCondition{Shard: g.Name(), Leads: g.Leads(), Parts: partCondition(g), Outlook: n.links.Leads.Outlook(g.ID()), Stopping: n.links.Leads.Stopping(g.ID())}
		g.Read(func(m *leader.Machine) {
			s.NowMs = max(g.Clock().Now(), m.Clock())
			s.Losses, s.Restoring = m.RecentLosses(s.NowMs), m.Loading().Backup != ""
			if s.Leads {
				s.Crowded = m.CrowdedLimits(s.NowMs)
			}
		})
		c.Shards = append(c.Shards, s)
	}
	return c
}

// countsByLabel reads counters that have one label.
func countsByLabel(counters *prometheus.CounterVec) map[string]uint64 {
	metrics := make(chan prometheus.Metric, 16)
	go func() {
		counters.Collect(metrics)
		close(metrics)
	}()
	counts := map[string]uint64{}
	for m := range metrics {
		var x dto.Metric
		if m.Write(&x) == nil {
			counts[x.Label[0].GetValue()] = uint64(x.Counter.GetValue())
		}
	}
	return counts
}
