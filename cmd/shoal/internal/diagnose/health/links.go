package health

import (
	"fmt"
	"slices"
)

// cutLinks lists each link once. If one end knows that only large packets are lost, that end describes it.
func cutLinks(f *Facts) (list []Problem) {
	for _, narrow := range []bool{true, false} {
		for _, n := range f.Nodes {
			for _, to := range sortedKeys(n.CutLinks) {
				via := n.CutLinks[to]
				isLost := via == "" && slices.ContainsFunc(f.Absent, func(a Absent) bool { return a.Node == to })
				if narrow == slices.Contains(n.NarrowLinks, to) && (narrow || !isLost) { // a lost node has its own problem
					list = merge(list, cutLink(n.Node, to, via, narrow))
				}
			}
		}
	}
	return list
}

func cutLink(from, to, via string, narrow bool) Problem {
	p := Problem{
		subject: min(from, to) + " " + max(from, to), Affected: []Party{node(from), node(to)},
		Summary: fmt.Sprintf("Node %s cannot connect to node %s.", from, to),
		Action:  "Check the routes, firewalls and network policies between the two.",
	}
	if narrow {
		p.Summary = fmt.Sprintf("The link between node %s and node %s loses large packets, and carries small ones. A wrong MTU is the likely cause.", from, to)
		p.Action = "Give the network interfaces of both machines an MTU that every switch and tunnel between them carries. `ping -M do -s SIZE` finds the limit."
	}
	if via != "" {
		p.Summary += fmt.Sprintf(" Node %s relays their traffic.", via)
	}
	return p
}
