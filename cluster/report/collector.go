package report

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// collector reads all metrics of a node when Prometheus asks for them.
type collector struct {
	n     *Reporter
	descs map[string]*prometheus.Desc // by name
	// oldest caches ages, because they take long to compute.
	oldest oldestQueuedCache
}

func newCollector(n *Reporter) *collector {
	c := &collector{n: n, descs: make(map[string]*prometheus.Desc)}
	describe(c, nodeMetrics)
	describe(c, replicaMetrics, "group")
	describe(c, streamMetrics, "group")
	describe(c, shardMetrics, "group")
	describe(c, shardCounters, "group")
	describe(c, loadedCounter, "group")
	describe(c, partMetrics, "group")
	describe(c, partCounters, "group")
	return c
}

// describe adds the descriptions of metrics; labels are their first labels.
func describe[T any](c *collector, figures []metricDef[T], labels ...string) {
	for _, f := range figures {
		c.descs[f.name] = prometheus.NewDesc(f.name, f.help, slices.Concat(labels, f.labels), nil)
	}
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	collect(c, ch, prometheus.GaugeValue, nodeMetrics, c.n)
	for _, g := range c.n.replicas.All() {
		collect(c, ch, prometheus.GaugeValue, replicaMetrics, g, g.Name())
	}
	if p := c.n.links.Process(); p != nil {
		for _, s := range p.Backlog() {
			now := &streamState{Backlog: s}
			if g := c.n.replicas.Get(s.Group); g != nil {
				now.leader = g.Leader()
			}
			collect(c, ch, prometheus.GaugeValue, streamMetrics, now, shoalpb.GroupName(s.Group))
		}
	}
	for _, g := range leader.Replicas(c.n.replicas) {
		now := &shardState{leads: g.Leads()}
		g.Read(func(m *leader.Machine) { now.Stats, now.losses, now.loaded = m.Stats(), m.Losses(), m.MessagesLoaded() })
		if now.leads && now.Queued > 0 {
			now.oldest = c.oldest.ageOf(g)
		}
		now.fileBytes = g.State().PartUsage().DiskBytes
		now.diskShare, now.hasDiskShare = c.n.links.Leads.DiskShare(g.ID())
		now.untilFull, now.fills = c.n.links.Leads.UntilFull(g.ID())
		collect(c, ch, prometheus.GaugeValue, shardMetrics, now, g.Name())
		collect(c, ch, prometheus.CounterValue, loadedCounter, now, g.Name())
		parts := partCondition(g)
		collect(c, ch, prometheus.GaugeValue, partMetrics, parts, g.Name())
		collect(c, ch, prometheus.CounterValue, partCounters, parts, g.Name())
		if now.leads {
			collect(c, ch, prometheus.CounterValue, shardCounters, now, g.Name())
		}
	}
}

// collect reads the metrics of x; labels are the values of their first labels.
func collect[T any](c *collector, ch chan<- prometheus.Metric, kind prometheus.ValueType, figures []metricDef[T], x T, labels ...string) {
	for _, f := range figures {
		f.read(x, func(v float64, more ...string) {
			ch <- prometheus.MustNewConstMetric(c.descs[f.name], kind, v, slices.Concat(labels, more)...)
		})
	}
}
