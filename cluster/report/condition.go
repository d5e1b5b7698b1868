package report

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/shard"
)

// Condition is what the list of problems needs to know of a node, besides its Status.
type Condition struct {
	// DiskLow: there is no space for new messages.
	DiskLow bool
	// ClockOffsets says how far the wall clocks of other nodes are ahead. It is read only.
	ClockOffsets map[string]time.Duration
	// Dropped counts the messages that were lost between nodes, by the reason in the metric.
	Dropped map[string]uint64
	Shards  []ShardCondition
}

// ShardCondition describes this node's replica of a shard.
type ShardCondition struct {
	Shard   string
	Leads   bool
	NowMs   uint64 // on the shard's clock
	Losses  []shard.RecentLoss
	Outlook leader.Outlook
}

// Condition returns that of this node. Its cost does not depend on the number of sessions.
func (n *Reporter) Condition() Condition {
	c := Condition{DiskLow: n.c.Disk.IsLow(), Dropped: countsByLabel(n.links.Dropped)}
	if offsets := n.c.Clocks.Offsets.Load(); offsets != nil {
		c.ClockOffsets = *offsets
	}
	for _, g := range leader.Replicas(n.replicas) {
		s := ShardCondition{Shard: g.Name(), Leads: g.Leads(), Outlook: n.links.Leads.Outlook(g.ID())}
		g.Read(func(m *leader.Machine) {
			s.NowMs = max(g.Clock().Now(), m.Clock())
			s.Losses = m.RecentLosses(s.NowMs)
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
