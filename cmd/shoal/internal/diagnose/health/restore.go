package health

import (
	"fmt"
	"slices"
)

// pendingRestore finds a restore that has not ended, or else the nodes that await one.
func pendingRestore(f *Facts) []Problem {
	if led, _ := f.leaders(); slices.ContainsFunc(led, func(s *ShardFacts) bool { return s.Restoring }) {
		return []Problem{{
			Summary: "A restore has begun and not ended. Until it ends, clients are refused and connectors wait.", Affected: []Party{{Kind: "cluster"}},
			Action: "Wait for `shoal restore`. If it was interrupted, run it again with the same file.",
		}}
	}
	p := Problem{Action: "Run `shoal restore FILE`. To begin without a backup, restart the nodes without `await-restore`."}
	var others []string
	for _, n := range f.Nodes {
		if n.AwaitsRestore {
			p.hits(node(n.Node))
		} else if n.NotReady == "" {
			others = append(others, n.Node)
		}
	}
	if len(p.Affected) == 0 {
		return nil
	}
	p.Summary = fmt.Sprintf("The cluster awaits a restore. Until then, clients and connectors are held at %s.", p.whom())
	if len(others) > 0 {
		p.Summary += fmt.Sprintf(" Node %s does not wait, so its clients and connectors may fill the cluster first.", others[0])
	}
	return []Problem{p}
}
