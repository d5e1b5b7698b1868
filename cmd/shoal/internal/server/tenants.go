package server

import (
	"context"
	"fmt"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/tenants"
)

// tenantService returns what manages the tenants.
func (s *Server) tenantService() *tenants.Service {
	return &tenants.Service{Cluster: s.node, Users: s.users, Usage: s.usage, Eraser: s.node.Eraser, ForgetClients: s.forgetClients}
}

// forgetClients is tenants.Service.ForgetClients.
func (s *Server) forgetClients(ctx context.Context, prefix string) error {
	for q := (devices.Query{Prefix: prefix, Limit: 10 * types.MaxLimit}); ; {
		page, err := s.devices.Forget(ctx, q)
		if err != nil {
			return fmt.Errorf("forget devices: %w", err)
		}
		if q.Cursor = page.Next; q.Cursor == "" {
			return s.peers.LiftBansOfPrefix(ctx, prefix)
		}
	}
}
