package health

import (
	"fmt"
	"strings"
)

// LimitedTenants are the tenants that have reached a total. Every node knows those of the whole cluster.
type LimitedTenants struct {
	Named []LimitedTenant
	Count int
}

// LimitedTenant is one of them, with the names of these totals.
type LimitedTenant struct {
	Tenant string
	Limits []string
}

func limitedTenants(f *Facts) []Problem {
	var all LimitedTenants
	for _, n := range f.Nodes {
		if n.HasLease && n.Tenants.Count > all.Count {
			all = n.Tenants
		}
	}
	if len(all.Named) == 0 {
		return nil
	}
	var p Problem
	for _, t := range all.Named {
		p.hits(Party{"tenant", t.Tenant})
	}
	first := all.Named[0]
	p.Summary = fmt.Sprintf("Tenant %q has reached its %s, so its own clients wait or are refused.", first.Tenant, strings.Join(first.Limits, " and "))
	if all.Count > 1 {
		p.Summary += fmt.Sprintf(" In all, %d tenants are at a limit.", all.Count)
	}
	p.Action = fmt.Sprintf("Compare its usage with its totals (`shoal tenant show %s`), and raise these if it should have more.", first.Tenant)
	return []Problem{p}
}
