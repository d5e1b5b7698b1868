package server

import (
	"context"

	"github.com/shoalmq/shoal/broker/sys"
)

// sysSource gives the broker the figures of the whole cluster, for the topics below $SYS.
type sysSource struct{ *Server }

func (s sysSource) Publishes() bool { return s.node.PublishesSystem() }

func (s sysSource) Survey(ctx context.Context) *sys.Cluster {
	c := s.figures(ctx)
	if s.isOpen.Load() {
		s.peers.CarrySysTotals(ctx, c)
	}
	return c
}

// figures returns what the present processes have counted.
func (s sysSource) figures(ctx context.Context) *sys.Cluster {
	o := s.node.Overview(ctx)
	c := &sys.Cluster{Stored: new(sys.Stored)}
	for _, m := range o.Members {
		c.Nodes = append(c.Nodes, sys.Node{Name: m.Node, Version: m.Build, Down: m.State == "down", Figures: m.Figures})
	}
	for _, x := range o.Shards {
		if x.Leader == "" {
			c.Stored = nil
			return c
		}
		c.Stored.Sessions += x.Sessions
		c.Stored.Subscriptions += x.Subscriptions
		c.Stored.Shared += x.Shared
		c.Stored.Queued += x.Queued
		c.Stored.Dropped += x.Dropped
		c.Stored.Retained += x.Retained
		c.Stored.Bytes += x.Bytes
	}
	return c
}
