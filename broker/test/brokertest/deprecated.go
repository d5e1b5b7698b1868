package brokertest

import "github.com/shoalmq/shoal/broker/topic"

// AddRoute adds one route.
//
// Deprecated: Use AddRoutes.
func (c *Cluster) AddRoute(filter string, qos uint8, done func(error)) {
	c.AddRoutes([]topic.Route{{Filter: filter, QoS: qos}}, done)
}

// RemoveRoute removes one route.
//
// Deprecated: Use RemoveRoutes.
func (c *Cluster) RemoveRoute(filter string, qos uint8) {
	c.RemoveRoutes([]topic.Route{{Filter: filter, QoS: qos}})
}
