// Package kinds creates the driver that a connector's configuration asks for: postgres, kafka, webhook or bridge. It is
// the one place that imports all drivers, so that packages connector and config need none of their client libraries.
package kinds

import (
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/kafka"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/webhook"
)

func init() {
	section.Drivers = func(c any) (section.Checker, error) {
		_, kind, err := New(c.(*config.Connector))
		return kind, err
	}
}

// New returns the part of a connector that knows its target, and the key that configures it. It reads no file and
// does not connect.
func New(c *config.Connector) (key string, kind connector.Kind, err error) {
	if key, _, err = c.Kind(); err != nil {
		return key, nil, err
	}
	var w connector.Writing
	switch {
	case c.MQTT != nil:
		kind, err = bridge.New(*c.MQTT)
		return key, kind, err
	case c.Postgres != nil:
		w.Target, err = postgres.New(*c.Postgres)
	case c.Kafka != nil:
		w.Target, err = kafka.New(*c.Kafka)
	default:
		w.Target, err = webhook.New(*c.HTTP)
	}
	return key, w, err
}
