package health

import (
	"fmt"
	"slices"
	"strings"
)

// This file finds what the cluster would not survive.

// Layout says how the members share the replicas.
type Layout struct {
	// Takers counts the members that may get replicas, and Replicas is how many each shard should have.
	Takers, Replicas int
	Drained          []string
	Risks            []Risk
}

// Risk is a node, a machine or a zone whose failure would stop some groups: see report.Risk.
type Risk struct {
	Kind, Name   string
	Nodes, Stops []string
	Move         string
}

// tolerantSize is the fewest replicas of which one may fail.
const tolerantSize = 3

// risks returns those of a kind. While a node is away, that node is the problem.
func (f *Facts) risks(kind string) (list []Risk) {
	for _, r := range f.Layout.Risks {
		if r.Kind == kind && len(f.Absent) == 0 && len(f.Nodes) > 1 {
			list = append(list, r)
		}
	}
	return list
}

// stopped names what would stop.
func (f *Facts) stopped(r Risk) string {
	for _, group := range r.Stops {
		if group == "directory" || len(r.Stops) == len(f.Shards) {
			return "the cluster"
		}
	}
	return strings.Join(r.Stops, ", ")
}

func (r Risk) problem(summary, action string) Problem {
	p := Problem{subject: r.Name, Summary: summary, Action: action}
	for _, name := range r.Nodes {
		p.hits(node(name))
	}
	return p
}

func riskyNodes(f *Facts) []Problem {
	var p Problem
	var names []string
	for _, r := range f.risks("node") {
		p.hits(node(r.Name))
		names = append(names, r.Name)
	}
	if len(names) == 0 {
		return nil
	}
	p.Summary = fmt.Sprintf("The cluster or a shard stops if node %s fails.", strings.Join(names, " or "))
	switch l := f.Layout; {
	case l.Replicas < tolerantSize:
		p.Severity, p.Action = Notice, fmt.Sprintf("Each shard has %s. With three nodes or more, `shoal cluster replicas 3` lets one of them fail.", count(l.Replicas, "replica"))
	case l.Takers >= tolerantSize:
		p.Severity, p.Action = Notice, "Stop no node until the replicas are in place. `shoal cluster members` shows what they wait for."
	case len(l.Drained) > 0:
		p.Action = fmt.Sprintf("Add a node, or run `shoal cluster undrain %s`. Of three nodes, one may fail.", l.Drained[0])
	default:
		p.Action = "Add a node. Of three nodes, one may fail."
	}
	return []Problem{p}
}

func riskyHosts(f *Facts) (list []Problem) {
	for _, r := range f.risks("host") {
		p := r.problem(fmt.Sprintf("Nodes %s run on machine %s. Its loss would stop %s.", strings.Join(r.Nodes, ", "), r.Name, f.stopped(r)),
			fmt.Sprintf("Move node %[1]s to another machine, when `shoal cluster can-lose %[1]s` allows it. "+
				"On Kubernetes, see that a machine without a node is ready, and run `kubectl delete pod %[1]s`.", r.Move))
		if r.Move == "" {
			p.Severity, p.Action = Notice, "If the cluster has to outlast a machine, give each node one of its own."
		}
		list = append(list, p)
	}
	return list
}

// riskyZones leaves out a cluster that is all in one zone: that is the usual case.
func riskyZones(f *Facts) (list []Problem) {
	for _, r := range f.risks("zone") {
		if r.Move != "" {
			list = append(list, r.problem(fmt.Sprintf("Nodes %s are in zone %s. Its loss would stop %s.", strings.Join(r.Nodes, ", "), r.Name, f.stopped(r)),
				fmt.Sprintf("If the cluster has to outlast a zone, move node %s to a third one.", r.Move)))
		}
	}
	return list
}

func drainedNodes(f *Facts) (list []Problem) {
	for _, name := range f.Layout.Drained {
		p := Problem{
			subject: name, Affected: []Party{node(name)}, Summary: fmt.Sprintf("Node %s is drained, so load balancers send it no clients while another node is ready.", name),
			Action: fmt.Sprintf("When its maintenance is over, run `shoal cluster undrain %[1]s`, or else `shoal cluster remove %[1]s`.", name),
		}
		if i := slices.IndexFunc(f.Nodes, func(n *NodeFacts) bool { return n.Node == name }); i >= 0 && f.Nodes[i].Connections > 0 && f.Layout.Takers > 0 {
			summary, action := DrainedWithClients(name, f.Nodes[i].Connections)
			p.Summary, p.Action = summary, action+" "+p.Action
		}
		list = append(list, p)
	}
	return list
}

// DrainedWithClients says that a drained node has clients, and what to do. Health and the command drain share these words.
func DrainedWithClients(node string, clients int) (summary, action string) {
	return fmt.Sprintf("Node %s is drained, but still has %s. It disconnects each client once, and those that come back to its own address stay.", node, count(uint64(clients), "client")),
		"Give them the addresses of other nodes, or of a load balancer that checks /readyz. Otherwise they are offline while this node is stopped."
}
