package health

import (
	"fmt"
	"slices"
	"time"
)

const agreeAction = "Give all nodes the same files and values. If they have them, a node needs SIGHUP or a restart, or its log says why it cannot load a file."

func disagreements(f *Facts) (list []Problem) {
	for _, n := range f.Nodes {
		for _, d := range n.Differences {
			p := Problem{subject: d.Setting, Summary: "Nodes disagree on " + d.Text + ".", Action: agreeAction}
			if !d.Certain {
				p.Severity, p.Summary, p.Action = Notice, "Nodes may disagree on "+d.Text+".", "Copy one password file to all nodes to be sure."
			}
			for _, g := range slices.Backward(d.Groups) {
				for _, name := range g.Nodes {
					p.hits(node(name))
				}
			}
			list = merge(list, p)
		}
		list = addDifferentConnectors(list, n, f.Nodes)
	}
	return list
}

func addDifferentConnectors(list []Problem, n *NodeFacts, all []*NodeFacts) []Problem {
	for _, name := range sortedKeys(n.Definitions) {
		for _, other := range all {
			if hash, has := other.Definitions[name]; !has || hash != n.Definitions[name] {
				list = merge(list, Problem{
					subject: "connector " + name, Affected: []Party{{"connector", name}, node(other.Node)}, Action: agreeAction,
					Summary: fmt.Sprintf("Nodes disagree on connector %s: node %s lacks the definition that node %s has.", name, other.Node, n.Node),
				})
			}
		}
	}
	return list
}

func expiringCertificates(f *Facts) (list []Problem) {
	for _, n := range f.Nodes {
		for _, c := range n.Certificates {
			if n.Time.Before(c.Due) {
				continue
			}
			end := c.Expires.UTC().Format(time.RFC3339)
			p := Problem{
				subject: c.File + " " + end, Since: c.Due, Affected: []Party{node(n.Node)},
				Summary: fmt.Sprintf("A certificate in %s expires in %s, at %s.", c.File, Span(c.Expires.Sub(n.Time)), end),
				Action:  "Renew it, or take it out of the file if another one there replaces it. No restart is needed.",
			}
			if n.Time.After(c.Expires) {
				p.Severity, p.Summary = Critical, fmt.Sprintf("A certificate in %s expired at %s. Whoever checks it cannot connect.", c.File, end)
			}
			list = merge(list, p)
		}
	}
	return list
}

// expiringAuthorities leaves a CA to expiringCertificates once that warns of it.
func expiringAuthorities(f *Facts) (list []Problem) {
	for _, n := range f.Nodes {
		for _, c := range n.Authorities {
			isWarned := func(other Certificate) bool { return other.File == c.File && !n.Time.Before(other.Due) }
			if n.Time.Before(c.Due) || slices.ContainsFunc(n.Certificates, isWarned) {
				continue
			}
			end := c.Expires.UTC().Format(time.RFC3339)
			list = merge(list, Problem{
				subject: end, Since: c.Due, Affected: []Party{node(n.Node)},
				Summary: fmt.Sprintf("A CA in %s expires in %s, at %s, and with it all certificates that it has signed.", c.File, Span(c.Expires.Sub(n.Time)), end),
				Action:  "Replace it early, because every device must learn the next one. For a cluster from `shoal init`, take the three steps of `shoal init --rotate`.",
			})
		}
	}
	return list
}

func failingStarts(f *Facts) (list []Problem) {
	for _, n := range f.Nodes {
		if s := n.NextStart; s.Error != "" {
			list = merge(list, Problem{
				subject: s.Error, Since: s.Since, Affected: []Party{node(n.Node)},
				Action: "Correct the file before a restart or a power cut. `shoal config check` on the node's machine lists all errors.",
			})
		}
	}
	for i := range list {
		p := &list[i]
		p.Summary = fmt.Sprintf("With the files as they are now, %s would not start again: %s", p.whom(), p.subject)
	}
	return list
}

func bypassedRules(f *Facts) (list []Problem) {
	for _, n := range f.Nodes {
		for _, l := range n.Listeners {
			for _, g := range l.Gaps {
				list = merge(list, Problem{subject: g.Summary, Summary: g.Summary, Action: g.Action, Affected: []Party{{"listener", l.Name}, node(n.Node)}})
			}
		}
	}
	return list
}

func missingTenants(f *Facts) (list []Problem) {
	for _, n := range f.Nodes {
		for _, l := range n.Listeners {
			if l.MissingTenant != "" {
				list = merge(list, Problem{
					subject: l.Name + " " + l.MissingTenant, Affected: []Party{{"listener", l.Name}, node(n.Node)},
					Summary: fmt.Sprintf("Listener %s refuses all clients, because its tenant %s does not exist.", l.Name, l.MissingTenant),
					Action:  fmt.Sprintf("Run shoal tenant add %s, or correct the listener's tenant.", l.MissingTenant),
				})
			}
		}
	}
	return list
}

// openListeners finds listeners that admit anybody. A node opens one only if its operator has said so, so that alone needs
// no action. It does if it makes the logins pointless.
func openListeners(f *Facts) (list []Problem) {
	for _, n := range f.Nodes {
		for _, l := range n.Listeners {
			if !l.IsOpen {
				continue
			}
			p := Problem{
				Affected: []Party{{"listener", l.Name}, node(n.Node)}, Summary: fmt.Sprintf("Listener %s admits clients from other hosts without credentials.", l.Name),
				Action: "Unless you trust the whole network, give the clients passwords and turn allow-anonymous off.",
			}
			if l.BypassesLogins {
				p.Severity, p.Action = Warning, "Turn allow-anonymous off, or add access rules that say what anonymous clients may do."
				p.Summary += " No access rule limits them, so they may do all that users with credentials may."
			}
			p.subject = p.Summary
			list = merge(list, p)
		}
	}
	return list
}
