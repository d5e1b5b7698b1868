package config

import (
	"errors"
	"log/slog"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// Running has the released methods of the internal interface, which may gain others. If a node also has the method
// SetHistories(*Config) error, a reload calls it.
type Running interface {
	SetLogLevel(slog.Level)
	SetLimits(*Config) error
	SetConnectors(*Config) error
}

func NewReloader(c *Config, node Running) *Reloader { return config.NewReloader(c, releasedNode{node}) }

// releasedNode adds the methods that Running lacks.
type releasedNode struct{ Running }

func (n releasedNode) SetHistories(c *Config) error {
	if keeper, ok := n.Running.(interface{ SetHistories(*Config) error }); ok {
		return keeper.SetHistories(c)
	}
	return errors.New("this node has no histories")
}
