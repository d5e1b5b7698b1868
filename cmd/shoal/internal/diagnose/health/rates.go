package health

import (
	"cmp"
	"fmt"
)

// RateLimited has the clients that a rate limit has held back for most of the last minute. Clients.Example names the limit of the
// first, and Action its cure.
type RateLimited struct {
	Clients Clients
	Action  string
}

func rateLimitedClients(f *Facts) []Problem {
	p, all := clientProblem(f, func(n *NodeFacts) Clients { return n.RateLimited.Clients })
	if all.Count == 0 {
		return nil
	}
	for _, n := range f.Nodes {
		p.Action = cmp.Or(p.Action, n.RateLimited.Action)
	}
	p.Summary = fmt.Sprintf("A rate limit has held back %s for most of the last minute (%s). Messages arrive late, so their values may be outdated.", p.whom(), all.Example)
	if all.Count > 1 {
		p.Action += " Other clients may have other limits: `shoal client show` names them."
	}
	return []Problem{p}
}
