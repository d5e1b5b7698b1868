package server

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// This file exports the backlogs of Shared Subscriptions, by which workers can be scaled.

const (
	// maxShareSeries is how many Share Names a node exports. Clients choose them, so there may be any number.
	maxShareSeries = 100
	// otherShares is the label for the sum of the others. No Share Name has this character.
	otherShares = "#"
	// shareCountInterval is the least time between two counts. A count reads all sessions of the shards that have members.
	shareCountInterval = 5 * time.Second
)

var (
	shareQueued = prometheus.NewDesc("shoal_share_queued_messages",
		"Unacknowledged messages of the Shared Subscriptions with this Share Name, in the shards that this node leads and in its clean sessions. "+
			"Up to 5 s old. Beyond the 100 longest backlogs, the name is #.", []string{"share"}, nil)
	shareOldest = prometheus.NewDesc("shoal_share_oldest_queued_seconds",
		"How long the oldest message of shoal_share_queued_messages has been in its member's queue.", []string{"share"}, nil)
	shareAvailable = prometheus.NewDesc("shoal_share_available_messages",
		"The part of shoal_share_queued_messages that another member could get: without expired messages, and those that a member was sent with QoS 2. "+
			"Scale workers by this.", []string{"share"}, nil)
	shareOldestAvailable = prometheus.NewDesc("shoal_share_oldest_available_seconds",
		"How long the oldest message of shoal_share_available_messages has been in its member's queue.", []string{"share"}, nil)
)

type addShared = func(share string, messages int, age time.Duration, isAvailable bool)

type shareBacklog struct {
	messages, available     int
	oldest, oldestAvailable time.Duration
}

func (b shareBacklog) plus(other shareBacklog) shareBacklog {
	return shareBacklog{b.messages + other.messages, b.available + other.available, max(b.oldest, other.oldest), max(b.oldestAvailable, other.oldestAvailable)}
}

// shareCollector exports what its sources count. mu guards the fields below it.
type shareCollector struct {
	sources []func(addShared)
	// isSecret reports whether a Share Name must count as one of the others.
	isSecret func(name string) bool

	mu        sync.Mutex
	countedAt time.Time
	byName    map[string]shareBacklog
}

// isSecretShare is shareCollector.isSecret. Tenants reach the HTTP port for their console, so an open /metrics names nothing of theirs.
func (s *Server) isSecretShare(name string) bool {
	return !s.config.HTTPProtectMetrics && s.node.Users().Tenant(topic.TenantOfShare(name)) != nil
}

// Describe implements prometheus.Collector.
func (c *shareCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- shareQueued
	ch <- shareOldest
	ch <- shareAvailable
	ch <- shareOldestAvailable
}

// Collect implements prometheus.Collector.
func (c *shareCollector) Collect(ch chan<- prometheus.Metric) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.countedAt) >= shareCountInterval {
		c.byName, c.countedAt = c.count(), time.Now()
	}
	for name, b := range c.byName {
		ch <- prometheus.MustNewConstMetric(shareQueued, prometheus.GaugeValue, float64(b.messages), name)
		ch <- prometheus.MustNewConstMetric(shareOldest, prometheus.GaugeValue, b.oldest.Seconds(), name)
		ch <- prometheus.MustNewConstMetric(shareAvailable, prometheus.GaugeValue, float64(b.available), name)
		ch <- prometheus.MustNewConstMetric(shareOldestAvailable, prometheus.GaugeValue, b.oldestAvailable.Seconds(), name)
	}
}

func (c *shareCollector) count() map[string]shareBacklog {
	byName := map[string]shareBacklog{}
	for _, source := range c.sources {
		source(func(share string, messages int, age time.Duration, isAvailable bool) {
			name, _, _ := strings.Cut(strings.TrimPrefix(share, "$share/"), "/")
			if name = health.Clip(name); name == "" || c.isSecret(name) {
				name = otherShares
			}
			b := shareBacklog{messages: messages, oldest: age}
			if isAvailable {
				b.available, b.oldestAvailable = messages, age
			}
			byName[name] = byName[name].plus(b)
		})
	}
	names := slices.DeleteFunc(slices.Collect(maps.Keys(byName)), func(name string) bool { return name == otherShares })
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(byName[b].messages-byName[a].messages, cmp.Compare(a, b)) })
	bounded := map[string]shareBacklog{}
	if b, has := byName[otherShares]; has {
		bounded[otherShares] = b
	}
	for i, name := range names {
		label := name
		if i >= maxShareSeries {
			label = otherShares
		}
		bounded[label] = bounded[label].plus(byName[name])
	}
	return bounded
}
