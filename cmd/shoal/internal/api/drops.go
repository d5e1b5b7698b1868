package api

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
)

// Drop has the messages that a node or a shard has lost for one reason.
type Drop struct {
	// Node is the node that has counted them. A shard's leader reports for the shard.
	Node string `json:"node"`
	// client: on the way to a client of the node; cluster: between nodes; or the name of a shard.
	//
	// docs/reference/monitoring.md has the reasons of each.
	Where  string `json:"where"`
	Reason string `json:"reason"`
	// Messages are counted since the node's process began, and in shards for ever.
	Messages uint64 `json:"messages"`
	// LastHour has the messages lost in the last hour.
	LastHour uint64 `json:"last_hour"`
}

func drops(r *request) (report.Page[Drop], error) {
	totals, missing, err := r.losses.Refresh(r.Context())
	page := report.Page[Drop]{Items: []Drop{}, Missing: missing}
	for _, t := range totals {
		page.Items = append(page.Items, Drop(t))
	}
	return page, err
}

// lossesOf returns the ledger for a backend.
func (s *Server) lossesOf(b *Backend) *losses.Ledger {
	if b != nil && b.Losses != nil {
		return b.Losses
	}
	s.lossesOnce.Do(func() { s.losses.Read = s.readDrops })
	return &s.losses
}

func (s *Server) readDrops(ctx context.Context, _ bool) (sources []losses.Source, missing []string, err error) {
	b, _ := s.current()
	if b == nil || b.Diagnostics == nil {
		return nil, nil, nil
	}
	list, err := b.Diagnostics.Drops(ctx)
	for _, d := range list {
		sources = losses.AddCounter(sources, losses.Total(d))
	}
	return sources, nil, err
}

// RememberLosses counts the lost messages of the cluster, until ctx ends. It is not needed beside RememberTraffic.
func (s *Server) RememberLosses(ctx context.Context) {
	for {
		b, _ := s.current()
		_, _, _ = s.lossesOf(b).Refresh(ctx) // the next one makes up for a failure
		select {
		case <-time.After(TrafficInterval):
		case <-ctx.Done():
			return
		}
	}
}
