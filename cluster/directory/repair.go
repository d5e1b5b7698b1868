package directory

import (
	"cmp"
	"errors"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the part of the plan that repairs: it replaces the replicas of nodes that stay away.

// These errors say why a replica on a node that is down cannot be rebuilt on another node.
var (
	errNoQuorum  = errors.New("a majority of the replicas is down")
	errNoNode    = errors.New("every node that is up has a replica already")
	errColocated = errors.New("a majority of the replicas would be on one host or in one zone")
	errNoRoom    = errors.New("no other node has enough disk space")
)

// Missing returns the replicas of a shard that cannot serve: their node is down, or has another disk.
func (m *machine) Missing(group uint32) []string {
	return slices.DeleteFunc(slices.Clone(m.Placement(group)), m.IsUp)
}

// CheckRepair returns why a missing replica of a shard could not be rebuilt on another node now, or
// nil. It does not know how much disk space the nodes have.
func (m *machine) CheckRepair(group uint32, server string) error {
	_, err := m.newPlanner(Conditions{}).findReplacement(group, m.Placed(group), server)
	return err
}

// repairs returns a move for each shard that has a replica on a node that is away. The shards that lack
// most replicas come first.
func (p *planner) repairs() []*shoalpb.Place {
	plan := p.eachShard(func(group uint32, placed Placement) *shoalpb.Place {
		for _, r := range placed.Replicas {
			if p.nodes.isUp(r) || !p.Away(nodeOf(r)) {
				continue
			}
			if joining, err := p.findReplacement(group, placed, r); err == nil {
				return placed.Move(group, joining, r)
			}
		}
		return nil
	})
	slices.SortStableFunc(plan, func(a, b *shoalpb.Place) int { return cmp.Compare(p.countUp(a.Replicas), p.countUp(b.Replicas)) })
	return plan
}

// findReplacement returns the server that should replace a missing replica, or why there is none. No
// operator has asked for this move, so it must not weaken the shard: two replicas of three on one host
// would acknowledge messages that no other host has.
func (p *planner) findReplacement(group uint32, placed Placement, missing string) (string, error) {
	if 2*p.countUp(placed.Replicas) <= len(placed.Replicas) {
		return "", errNoQuorum
	}
	otherReplicas := placed.without(missing)
	nodes := p.candidates(otherReplicas, true)
	if len(nodes) == 0 {
		return "", errNoNode
	}
	nodes = slices.DeleteFunc(nodes, func(n Node) bool {
		after := append(slices.Clone(otherReplicas), server(n))
		return slices.ContainsFunc(failureDomains, func(of failureDomain) bool {
			return p.hasMajority(after, of) && !p.hasMajority(placed.Replicas, of)
		})
	})
	if len(nodes) == 0 {
		return "", errColocated
	}
	if best := p.bestServer(group, otherReplicas, nodes); best != "" {
		return best, nil
	}
	return "", errNoRoom
}

// failureDomain returns the host or the zone of a node, "" if it is unknown.
type failureDomain = func(*shoalpb.NodeInfo) string

var failureDomains = []failureDomain{(*shoalpb.NodeInfo).GetHost, (*shoalpb.NodeInfo).GetZone}

// hasMajority reports whether a majority of the replicas is in one failure domain.
func (p *planner) hasMajority(replicas []string, of failureDomain) bool {
	count := map[string]int{}
	for _, r := range replicas {
		n, _ := p.nodes.member(nodeOf(r))
		at := of(n.Info)
		if count[at]++; at != "" && 2*count[at] > len(replicas) {
			return true
		}
	}
	return false
}

// countUp counts the servers that are up.
func (p *planner) countUp(servers []string) (n int) {
	for _, s := range servers {
		n += boolToInt(p.nodes.isUp(s))
	}
	return n
}
