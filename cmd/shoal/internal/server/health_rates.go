package server

import (
	"slices"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// rateLimitedClients returns the clients that a rate limit has held back for most of the last minute. If that is true of a user, but
// of none of its clients alone, its last client stands for it.
func (s *Server) rateLimitedClients() (f health.RateLimited) {
	add := func(d *broker.Delay, remark string) {
		if f.Clients.Add(d.Client, 0, d.Since); f.Action == "" {
			first := health.DescribeDelay(d, s.config.NodeID, s.broker.Limits())
			f.Clients.Example, f.Action = first.Limit+remark, first.Action
		}
	}
	clients := slices.DeleteFunc(s.broker.Delays("", nil), func(d broker.Delay) bool {
		return d.Cause != broker.DelayRate || !d.IsLasting() || d.Rate.Scope == admission.PerTenant // limitedTenants has these
	})
	isNamed := map[string]bool{}
	for _, d := range clients {
		isNamed[d.User] = true
	}
	for _, d := range s.broker.UserDelays() {
		if d.IsLasting() && !isNamed[d.User] {
			add(&d, "; the time includes the waits of that user's other Client Identifiers")
		}
	}
	for _, d := range clients {
		add(&d, "")
	}
	return f
}
