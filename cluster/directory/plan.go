package directory

import (
	"cmp"
	"slices"
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Conditions are what a plan needs to know beyond the directory. A function may be nil.
type Conditions struct {
	// Settled reports whether a node has been up long enough to get replicas only for balance. If it is
	// nil, no node is settled.
	Settled func(node string) bool
	// Away reports whether a node has been down so long that its replicas are rebuilt on other nodes. If
	// it is nil, no node is away.
	Away func(node string) bool
	// Fits reports whether a node has the disk space for a replica of a shard. If it is nil, all nodes
	// have.
	Fits func(node string, group uint32) bool
	// Backlog has the bytes in the files of each shard's long queues. Of equally urgent moves, those
	// that copy least come first.
	Backlog map[uint32]uint64
}

// Plan returns the moves that would improve the placement of shards, the most urgent first;
// nil if nothing has to move. The caller makes one of them, waits until it is done, and
// calls Plan again.
//
// In order of urgency, moves remove replicas beyond ReplicaCount; replace replicas on nodes
// that are away; take replicas away from lost disks and from leaving and
// drained nodes; add missing replicas; separate replicas of a shard that are on the same
// host, or in the same zone; move replicas from more to less loaded nodes; and spread the
// preferred leaders. The last two are made only if loads become more equal and no shard
// becomes more vulnerable, so they end at some point.
func (m *machine) Plan(c Conditions) []*shoalpb.Place {
	by := m.newPlanner(c)
	return slices.Concat(by.eachShard(by.removeExtraReplica), by.repairs(), by.eachShard(by.replaceReplica), by.eachShard(by.addMissingReplica), by.spreadLocations(), by.balance(), by.eachShard(by.balancePreferredLeader))
}

// planner has the counts on which a plan is based.
type planner struct {
	Conditions
	placement []Placement // element i is for shard i+1
	nodes     nodeTable
	// replicaCount is the value of ReplicaCount. wantReplicas is how many replicas a shard should have
	// with the nodes that stay.
	replicaCount, wantReplicas int
	// load is how many replicas a node has. preferredLeads is how many shards have the node as preferred
	// leader.
	load, preferredLeads map[string]int
}

func (m *machine) newPlanner(c Conditions) *planner {
	none := func(string) bool { return false }
	if c.Settled == nil {
		c.Settled = none
	}
	if c.Away == nil {
		c.Away = none
	}
	if c.Fits == nil {
		c.Fits = func(string, uint32) bool { return true }
	}
	by := &planner{Conditions: c, placement: m.placement, nodes: m.nodes, replicaCount: m.ReplicaCount(), load: map[string]int{}, preferredLeads: map[string]int{}}
	for _, n := range m.Nodes() {
		by.wantReplicas += boolToInt(!n.Leaving)
	}
	by.wantReplicas = min(by.wantReplicas, by.replicaCount)
	for _, placed := range m.placement {
		for _, r := range placed.Finished() {
			by.load[nodeOf(r)]++
		}
		if len(placed.Finished()) > 0 {
			by.preferredLeads[nodeOf(placed.Finished()[0])]++
		}
	}
	return by
}

func nodeOf(server string) string {
	node, _, _ := strings.Cut(server, "/")
	return node
}

// eachShard calls step for every shard that is not moving, and returns the moves that step
// proposes.
func (p *planner) eachShard(step func(group uint32, placed Placement) *shoalpb.Place) (plan []*shoalpb.Place) {
	for i, placed := range p.placement {
		if placed.Moving() {
			continue
		}
		if move := step(uint32(i+1), placed); move != nil {
			plan = append(plan, move)
		}
	}
	slices.SortStableFunc(plan, func(a, b *shoalpb.Place) int { return cmp.Compare(p.copiedBacklog(a), p.copiedBacklog(b)) })
	return plan
}

func (p *planner) copiedBacklog(move *shoalpb.Place) uint64 {
	if move.Joining == "" {
		return 0
	}
	return p.Backlog[move.Group]
}

// Move returns the change of placement that begins a move. joining and leaving may be "".
func (p Placement) Move(group uint32, joining, leaving string) *shoalpb.Place {
	return &shoalpb.Place{Group: group, Version: p.Version, Replicas: p.Replicas, Joining: joining, Leaving: leaving}
}

// removeExtraReplica removes a replica from a shard that has too many. It prefers a replica that is
// down or has to leave, then the one with the highest colocation, then the one on the most loaded
// node.
func (p *planner) removeExtraReplica(group uint32, placed Placement) *shoalpb.Place {
	if len(placed.Replicas) <= p.replicaCount {
		return nil
	}
	rank := func(r string) []int {
		n, _ := p.nodes.member(nodeOf(r))
		if !p.nodes.isUp(r) {
			return []int{2, boolToInt(p.nodes.isAbandoned(r))}
		}
		return []int{boolToInt(n.Drained || n.Leaving), p.colocation(placed.without(r), n), p.load[nodeOf(r)], boolToInt(r != placed.Replicas[0])}
	}
	return placed.Move(group, "", slices.MaxFunc(placed.Replicas, func(a, b string) int { return slices.Compare(rank(a), rank(b)) }))
}

// replaceReplica moves a replica away from a server that must not, or should not, keep it. Replicas
// that are down move first, because the shard is running without them.
func (p *planner) replaceReplica(group uint32, placed Placement) *shoalpb.Place {
	replicas := slices.Clone(placed.Replicas)
	slices.SortStableFunc(replicas, func(a, b string) int {
		return boolToInt(p.nodes.isAbandoned(b)) - boolToInt(p.nodes.isAbandoned(a))
	})
	for _, r := range replicas {
		n, member := p.nodes.member(nodeOf(r))
		gone := !p.nodes.isCurrentDisk(r)
		if !gone && !n.Leaving && !n.Drained {
			continue
		}
		// A node that has lost its disk gets the same replica on its new disk.
		if gone && member && n.Up && !n.Leaving && !n.Drained {
			return placed.Move(group, ServerID(&shoalpb.NodeDisk{Node: n.Info.Node, Disk: n.Info.Disk}), r)
		}
		if joining := p.candidate(group, placed.without(r), gone || n.Leaving); joining != "" {
			return placed.Move(group, joining, r)
		}
		// A replica that is down and leaves is of no use, so it does not wait for a successor.
		if (gone || n.Leaving) && len(placed.Replicas) > max(p.wantReplicas, 1) || n.Leaving && !n.Up && len(placed.Replicas) > 1 {
			return placed.Move(group, "", r)
		}
	}
	return nil
}

// addMissingReplica adds a replica to a shard that has too few.
func (p *planner) addMissingReplica(group uint32, placed Placement) *shoalpb.Place {
	if len(placed.Replicas) >= p.wantReplicas {
		return nil
	}
	if joining := p.candidate(group, placed.Replicas, true); joining != "" {
		return placed.Move(group, joining, "")
	}
	return nil
}

// candidate returns the best server for another replica of a shard, or "" if there is none.
func (p *planner) candidate(group uint32, otherReplicas []string, needed bool) string {
	return p.bestServer(group, otherReplicas, p.candidates(otherReplicas, needed))
}

// candidates returns the nodes that are up, are not leaving, and have none of otherReplicas. It
// includes drained nodes only if needed is set.
func (p *planner) candidates(otherReplicas []string, needed bool) []Node {
	return slices.DeleteFunc(p.nodes.members(), func(n Node) bool {
		taken := slices.ContainsFunc(otherReplicas, func(r string) bool { return nodeOf(r) == n.Info.Node })
		return taken || !n.Up || n.Leaving || n.Drained && !needed
	})
}

// bestServer returns the best server among the nodes that have disk space for a replica, or "". It
// prefers nodes that are not drained, then those on other hosts and in other zones than otherReplicas,
// then the least loaded ones.
func (p *planner) bestServer(group uint32, otherReplicas []string, nodes []Node) string {
	var best Node
	for _, n := range nodes {
		if p.Fits(n.Info.Node, group) && (best.Info == nil || p.isBetter(group, otherReplicas, n, best)) {
			best = n
		}
	}
	if best.Info == nil {
		return ""
	}
	return server(best)
}

func server(n Node) string { return n.Info.Node + "/" + n.Info.Disk }

func (p *planner) isBetter(group uint32, otherReplicas []string, a, b Node) bool {
	if a.Drained != b.Drained {
		return b.Drained
	}
	return cmp.Or(
		cmp.Compare(p.colocation(otherReplicas, a), p.colocation(otherReplicas, b)),
		cmp.Compare(p.load[a.Info.Node], p.load[b.Info.Node]),
		cmp.Compare(weight(group, b.Info.Node), weight(group, a.Info.Node)),
	) < 0
}

// colocation scores how close a node is to other replicas. Replicas on the same host count most, then
// those in the same zone. A node with unknown location scores 0.
func (p *planner) colocation(otherReplicas []string, n Node) (shared int) {
	for _, r := range otherReplicas {
		other, _ := p.nodes.member(nodeOf(r))
		if host := n.Info.Host; host != "" && host == other.Info.GetHost() {
			shared += MaxReplicas
		}
		if zone := n.Info.Zone; zone != "" && zone == other.Info.GetZone() {
			shared++
		}
	}
	return shared
}

// spreadLocations moves replicas between settled nodes, so that the replicas of a shard are on
// different hosts and in different zones.
func (p *planner) spreadLocations() []*shoalpb.Place {
	free := p.settledNodes()
	return p.eachShard(func(group uint32, placed Placement) (move *shoalpb.Place) {
		most := 0
		for _, from := range free {
			for _, to := range free {
				if gain := p.colocationGain(group, placed, from, to); gain > most {
					most, move = gain, placed.Move(group, server(to), server(from))
				}
			}
		}
		return move
	})
}

// colocationGain returns by how much colocation falls when a replica moves. It is below 0 if the
// replica cannot move.
func (p *planner) colocationGain(group uint32, placed Placement, from, to Node) int {
	otherReplicas := placed.without(server(from))
	if len(otherReplicas) == len(placed.Replicas) || !p.Fits(to.Info.Node, group) || slices.ContainsFunc(placed.Replicas, func(r string) bool { return nodeOf(r) == to.Info.Node }) {
		return -1
	}
	return p.colocation(otherReplicas, from) - p.colocation(otherReplicas, to)
}

// balance returns moves from a settled node to another one that has at least two replicas
// fewer. It takes the pair with the largest difference for which a move is possible, and
// returns one move for each shard that could be moved.
func (p *planner) balance() (plan []*shoalpb.Place) {
	type pair struct{ from, to Node }
	var pairs []pair
	free := p.settledNodes()
	for _, from := range free {
		for _, to := range free {
			if p.load[from.Info.Node]-p.load[to.Info.Node] >= 2 {
				pairs = append(pairs, pair{from, to})
			}
		}
	}
	differ := func(x pair) int { return p.load[x.from.Info.Node] - p.load[x.to.Info.Node] }
	slices.SortStableFunc(pairs, func(a, b pair) int { return cmp.Compare(differ(b), differ(a)) })
	for _, x := range pairs {
		plan = p.eachShard(func(group uint32, placed Placement) *shoalpb.Place {
			if p.colocationGain(group, placed, x.from, x.to) < 0 {
				return nil
			}
			return placed.Move(group, server(x.to), server(x.from))
		})
		if len(plan) > 0 {
			return plan
		}
	}
	return nil
}

// settledNodes returns the settled nodes that may get replicas for balance.
func (p *planner) settledNodes() []Node {
	return slices.DeleteFunc(p.nodes.members(), func(n Node) bool { return !n.Up || n.Leaving || n.Drained || !p.Settled(n.Info.Node) })
}

// balancePreferredLeader makes another replica the preferred leader: one whose node may lead and is the
// preferred leader of fewer shards.
func (p *planner) balancePreferredLeader(group uint32, placed Placement) *shoalpb.Place {
	best := 0
	for i, r := range placed.Replicas {
		if p.mayLead(r) && (!p.mayLead(placed.Replicas[best]) || p.preferredLeads[nodeOf(r)] < p.preferredLeads[nodeOf(placed.Replicas[best])]) {
			best = i
		}
	}
	first, other := nodeOf(placed.Replicas[0]), nodeOf(placed.Replicas[best])
	if best == 0 || p.mayLead(placed.Replicas[0]) && p.preferredLeads[first]-p.preferredLeads[other] < 2 {
		return nil
	}
	p.preferredLeads[first]--
	p.preferredLeads[other]++
	replicas := slices.Clone(placed.Replicas)
	replicas[0], replicas[best] = replicas[best], replicas[0]
	return &shoalpb.Place{Group: group, Version: placed.Version, Replicas: replicas}
}

func (p *planner) mayLead(server string) bool {
	n, ok := p.nodes.member(nodeOf(server))
	return ok && p.nodes.isCurrentDisk(server) && !n.Leaving && !n.Drained
}
