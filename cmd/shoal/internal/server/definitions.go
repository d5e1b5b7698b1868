package server

import (
	"github.com/shoalmq/shoal/cmd/shoal/internal/limits"
	"github.com/shoalmq/shoal/cmd/shoal/internal/plan"
	"github.com/shoalmq/shoal/cmd/shoal/internal/tenants"
)

// planner returns what applies and exports definitions. A plan lists its changes in the order of the kinds.
func (s *Server) planner() *plan.Planner {
	return &plan.Planner{
		Kinds: []plan.Kind{
			tenants.Definitions{Service: s.tenantService()}, // before their users
			limits.Definitions{
				Users: s.users, Queues: s.node.Inventory.LimitedQueues, CutOffs: s.previewCutOffs, Config: s.limitsConfig.Load,
				IsUpgraded: func() bool { return s.node.View.Features().Stops },
			},
			s.histories,
			s.defined, // after the histories that connectors read
		},
		AwaitsRestore: func() bool { return s.node.Backups.AwaitsRestore() },
	}
}
