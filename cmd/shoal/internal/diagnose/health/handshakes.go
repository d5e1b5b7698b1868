package health

import (
	"fmt"
	"slices"
)

// Handshakes has the addresses whose TLS handshakes fail at a node. Their Messages are handshakes.
type Handshakes struct {
	// Known are those from which a user has logged in before.
	Known, Others Clients `json:",omitzero"`
	// IsRotating: the cluster's CA is being replaced. It is set only with Known.
	IsRotating bool `json:",omitempty"`
}

// KeepsFailing reports whether the failures of one address are more than a bad link or a passing scanner.
func KeepsFailing(failures uint64) bool { return failures >= minRefusals }

// failingHandshakes asks for action only while the last step of a rotation would lock a device out for good. At other times
// an address proves too little: many may share it.
func failingHandshakes(f *Facts) (list []Problem) {
	const action = "If these are your devices, check their CA, clock and certificate. `shoal client ended` has the reasons."
	if p, all := addressProblem(f, func(n *NodeFacts) Clients { return n.Handshakes.Known }); all.Count > 0 {
		p.subject, p.Action = "known", action
		p.Summary = fmt.Sprintf("%s from %s failed, where %s.", count(max(all.Messages, 1), "TLS handshake"), p.whom(), all.Example) // a restart loses the count
		if slices.ContainsFunc(f.Nodes, func(n *NodeFacts) bool { return n.Handshakes.IsRotating }) {
			p.Severity = Warning
			p.Action = "The CA is being replaced: do not finish that yet. Give these devices the ca.crt that has both CAs, " +
				"or go back to the old CA with `shoal init --rotate add` and copy its files."
		}
		list = append(list, p)
	}
	if p, all := addressProblem(f, func(n *NodeFacts) Clients { return n.Handshakes.Others }); all.Count > 0 {
		p.subject, p.Action = "others", action
		p.Summary = fmt.Sprintf("%s from %s failed. No login is known from there.", count(all.Messages, "TLS handshake"), p.whom())
		list = append(list, p)
	}
	return list
}

func addressProblem(f *Facts, of func(*NodeFacts) Clients) (Problem, Clients) {
	p, all := clientProblem(f, of)
	for i := range p.Affected {
		p.Affected[i].Kind = "address"
	}
	most := 0 // an address that tries several nodes is in all their counts
	for _, n := range f.Nodes {
		most = max(most, of(n).Count)
	}
	p.MoreAffected = max(most-len(distinct(p.Affected)), 0)
	return p, all
}
