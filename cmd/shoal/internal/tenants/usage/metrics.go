package usage

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// The metrics have this node's part of each types.TenantUsage, as all others do: its clients, and the shards that it leads. So their sum
// over the nodes is that of the cluster, and a counter begins at 0 with its process.

type figure struct {
	sum, each *prometheus.Desc
	kind      prometheus.ValueType
	of        func(*types.TenantUsage) uint64
}

func newFigure(name, help string, kind prometheus.ValueType, of func(*types.TenantUsage) uint64) figure {
	return figure{
		prometheus.NewDesc("shoal_tenants_"+name, help+" /api/v1/metrics/tenants has each tenant's.", nil, nil),
		prometheus.NewDesc("shoal_tenant_"+name, help, []string{"tenant"}, nil), kind, of,
	}
}

const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue

var figures = []figure{
	newFigure("connections", "Connections of tenants at this node.", gauge, func(u *types.TenantUsage) uint64 { return u.Connections }),
	newFigure("sessions", "Persistent sessions of tenants in the shards that this node leads.", gauge, func(u *types.TenantUsage) uint64 { return u.Sessions }),
	newFigure("retained_messages", "Retained messages of tenants in the shards that this node leads.", gauge, func(u *types.TenantUsage) uint64 { return u.RetainedMessages }),
	newFigure("retained_bytes", "Size of the retained messages of tenants in the shards that this node leads.", gauge, func(u *types.TenantUsage) uint64 { return u.RetainedBytes }),
	newFigure("queued_messages", "Queued messages of tenants in the shards that this node leads.", gauge, func(u *types.TenantUsage) uint64 { return u.QueuedMessages }),
	newFigure("queued_bytes", "Size of the queued messages of tenants in the shards that this node leads.", gauge, func(u *types.TenantUsage) uint64 { return u.QueuedBytes }),
	newFigure("received_messages_total", "Messages that clients of tenants have published.", counter, func(u *types.TenantUsage) uint64 { return u.ReceivedMessages }),
	newFigure("received_bytes_total", "Payload bytes that clients of tenants have published.", counter, func(u *types.TenantUsage) uint64 { return u.ReceivedBytes }),
	newFigure("sent_messages_total", "Messages delivered to clients of tenants.", counter, func(u *types.TenantUsage) uint64 { return u.SentMessages }),
	newFigure("sent_bytes_total", "Payload bytes delivered to clients of tenants.", counter, func(u *types.TenantUsage) uint64 { return u.SentBytes }),
}

// Sums returns the metrics of all tenants together.
func (m *Meter) Sums() prometheus.Collector { return sums{m} }

// Each returns the metrics with the label tenant.
func (m *Meter) Each() prometheus.Collector { return each{m} }

// ownParts returns this node's part of the usage of each tenant, and of those that this process has seen removed.
func (m *Meter) ownParts() (byName map[string]*types.TenantUsage, removed traffic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	byName = make(map[string]*types.TenantUsage, len(m.accounts))
	for _, a := range m.accounts {
		c := a.Counts()
		u := &types.TenantUsage{Connections: c.Connections}
		addTraffic(u, trafficOf(c))
		for group := range m.led {
			addStored(u, m.shards[group].row(a.key))
		}
		byName[a.name] = u
	}
	return byName, m.removed
}

type sums struct{ meter *Meter }

// Describe implements prometheus.Collector.
func (sums) Describe(ch chan<- *prometheus.Desc) {
	for _, f := range figures {
		ch <- f.sum
	}
}

// Collect implements prometheus.Collector.
func (s sums) Collect(ch chan<- prometheus.Metric) {
	byName, removed := s.meter.ownParts()
	var gone types.TenantUsage
	addTraffic(&gone, removed)
	for _, f := range figures {
		sum := f.of(&gone)
		for _, u := range byName {
			sum += f.of(u)
		}
		ch <- prometheus.MustNewConstMetric(f.sum, f.kind, float64(sum))
	}
}

type each struct{ meter *Meter }

// Describe implements prometheus.Collector.
func (each) Describe(ch chan<- *prometheus.Desc) {
	for _, f := range figures {
		ch <- f.each
	}
}

// Collect implements prometheus.Collector.
func (e each) Collect(ch chan<- prometheus.Metric) {
	byName, _ := e.meter.ownParts()
	for name, u := range byName {
		for _, f := range figures {
			ch <- prometheus.MustNewConstMetric(f.each, f.kind, float64(f.of(u)), name)
		}
	}
}
