package cluster

import (
	"cmp"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/report"
)

// Types that have moved to other packages.
type (
	// Deprecated: Use [peers.ClockHooks].
	ClockHooks = peers.ClockHooks
	// Deprecated: Use [outbound.Local].
	Local = outbound.Local
	// Deprecated: Use [report.PlacementStatus].
	PlacementStatus = report.PlacementStatus
)

// ShareStrategies are the values of Config.SharedStrategy, the default first.
//
// Deprecated: Use [routing.ShareStrategies].
var ShareStrategies = routing.ShareStrategies

// AddRoute adds one route.
//
// Deprecated: Use AddRoutes.
func (n *Node) AddRoute(filter string, qos uint8, done func(error)) {
	n.Links.AddRoutes([]topic.Route{{Filter: filter, QoS: qos}}, done)
}

// RemoveRoute removes one route.
//
// Deprecated: Use RemoveRoutes.
func (n *Node) RemoveRoute(filter string, qos uint8) {
	n.Links.RemoveRoutes([]topic.Route{{Filter: filter, QoS: qos}})
}

// applyDeprecated copies each deprecated field to Trust, unless Trust has a value of its own.
func (c *Config) applyDeprecated() {
	c.Trust.CAFile = cmp.Or(c.Trust.CAFile, c.CAFile)
	c.Trust.CertFile = cmp.Or(c.Trust.CertFile, c.CertFile)
	c.Trust.KeyFile = cmp.Or(c.Trust.KeyFile, c.KeyFile)
	c.Trust.GossipKeyFile = cmp.Or(c.Trust.GossipKeyFile, c.GossipKeyFile)
}
