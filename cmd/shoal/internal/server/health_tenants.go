package server

import "github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"

// limitedTenants returns the tenants that have reached a total.
func (s *Server) limitedTenants() health.LimitedTenants {
	all := s.usage.AtLimit()
	f := health.LimitedTenants{Count: len(all)}
	for _, t := range all[:min(len(all), maxNamedQueues)] {
		f.Named = append(f.Named, health.LimitedTenant(t))
	}
	return f
}
