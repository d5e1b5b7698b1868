package directory

import (
	"cmp"
	"slices"
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Conditions are what a plan needs to know beyond the directory. A function may be nil.
type Conditions struct {
	// Settled reports whether a node has been up long enough to get replicas only for balance. nil: none has.
	Settled func(node string) bool
	// Away reports whether a node has been down so long that its replicas are made again. nil: none has.
	Away func(node string) bool
	// Fits reports whether a node has the disk space for a replica of a shard. nil: all have.
	Fits func(node string, group uint32) bool
}

// Plan returns what PlanWith returns if no node is away and all have disk space.
func (p *placements) Plan(settled func(node string) bool) []*shoalpb.Place {
	return p.PlanWith(Conditions{Settled: settled})
}

// PlanWith returns the moves that would improve the placement of shards, the most urgent first;
// nil if nothing has to move. The caller makes one of them, waits until it is done, and
// calls PlanWith again.
//
// In order of urgency, moves remove replicas beyond ReplicaCount; replace replicas on nodes
// that are away; take replicas away from lost disks and from leaving and
// drained nodes; add missing replicas; separate replicas of a shard that are on the same
// host, or in the same zone; move replicas from more to less loaded nodes; and spread the
// preferred leaders. The last two are made only if loads become more equal and no shard
// becomes more vulnerable, so they end at some point.
func (p *placements) PlanWith(c Conditions) []*shoalpb.Place {
	by := p.planner(c)
	return slices.Concat(by.each(by.trim), by.repairs(), by.each(by.replace), by.each(by.fill), by.scatter(), by.balance(), by.each(by.prefer))
}

// planner has the counts that a plan is decided by.
type planner struct {
	Conditions
	placement []Placement // element i is for shard i+1
	members   *membership
	// most is ReplicaCount. want is how many replicas a shard should have with the nodes that stay.
	most, want int
	// load is how many replicas a node has. heads is how many shards have the node as
	// preferred leader.
	load, heads map[string]int
}

func (p *placements) planner(c Conditions) *planner {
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
	by := &planner{Conditions: c, placement: p.placement, members: p.membership, most: p.ReplicaCount(), load: map[string]int{}, heads: map[string]int{}}
	for _, n := range p.membership.Nodes() {
		by.want += isSet(!n.Leaving)
	}
	by.want = min(by.want, by.most)
	for _, placed := range p.placement {
		for _, r := range placed.Finished() {
			by.load[nodeOf(r)]++
		}
		if len(placed.Finished()) > 0 {
			by.heads[nodeOf(placed.Finished()[0])]++
		}
	}
	return by
}

func nodeOf(server string) string {
	node, _, _ := strings.Cut(server, "/")
	return node
}

// each calls step for every shard that is not moving, and returns the moves that step
// proposes.
func (p *planner) each(step func(group uint32, placed Placement) *shoalpb.Place) (plan []*shoalpb.Place) {
	for i, placed := range p.placement {
		if placed.Moving() {
			continue
		}
		if move := step(uint32(i+1), placed); move != nil {
			plan = append(plan, move)
		}
	}
	return plan
}

// Move returns the change of placement that begins a move. joining and leaving may be "".
func (p Placement) Move(group uint32, joining, leaving string) *shoalpb.Place {
	return &shoalpb.Place{Group: group, Version: p.Version, Replicas: p.Replicas, Joining: joining, Leaving: leaving}
}

// trim removes a replica from a shard that has too many: one that is down or has to leave, else the one
// that shares most of its location, else that of the most loaded node.
func (p *planner) trim(group uint32, placed Placement) *shoalpb.Place {
	if len(placed.Replicas) <= p.most {
		return nil
	}
	rank := func(r string) []int {
		n, _ := p.members.Node(nodeOf(r))
		if !p.members.IsUp(r) {
			return []int{2, isSet(p.members.IsAbandoned(r))}
		}
		return []int{isSet(n.Drained || n.Leaving), p.near(placed.without(r), n), p.load[nodeOf(r)], isSet(r != placed.Replicas[0])}
	}
	return placed.Move(group, "", slices.MaxFunc(placed.Replicas, func(a, b string) int { return slices.Compare(rank(a), rank(b)) }))
}

// replace moves a replica away from a server that must not, or should not, keep it. Those that are down go
// first, because the shard lacks them.
func (p *planner) replace(group uint32, placed Placement) *shoalpb.Place {
	replicas := slices.Clone(placed.Replicas)
	slices.SortStableFunc(replicas, func(a, b string) int {
		return isSet(p.members.IsAbandoned(b)) - isSet(p.members.IsAbandoned(a))
	})
	for _, r := range replicas {
		n, member := p.members.Node(nodeOf(r))
		gone := !p.members.current(r)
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
		if (gone || n.Leaving) && len(placed.Replicas) > max(p.want, 1) || n.Leaving && !n.Up && len(placed.Replicas) > 1 {
			return placed.Move(group, "", r)
		}
	}
	return nil
}

// fill adds a replica to a shard that has too few.
func (p *planner) fill(group uint32, placed Placement) *shoalpb.Place {
	if len(placed.Replicas) >= p.want {
		return nil
	}
	if joining := p.candidate(group, placed.Replicas, true); joining != "" {
		return placed.Move(group, joining, "")
	}
	return nil
}

// candidate returns the best server for another replica of a shard, or "" if there is none.
// beside are the shard's other replicas.
func (p *planner) candidate(group uint32, beside []string, needed bool) string {
	return p.best(group, beside, p.candidates(beside, needed))
}

// candidates returns the nodes that are up, stay, and have none of the replicas in beside. Drained
// nodes are among them only if needed is set.
func (p *planner) candidates(beside []string, needed bool) []Node {
	return slices.DeleteFunc(p.members.Nodes(), func(n Node) bool {
		taken := slices.ContainsFunc(beside, func(r string) bool { return nodeOf(r) == n.Info.Node })
		return taken || !n.Up || n.Leaving || n.Drained && !needed
	})
}

// best returns the server of the best of nodes that has disk space for a replica, or "". Preferred are
// nodes that are not drained, then those on other hosts and in other zones than the replicas in beside,
// then the least loaded ones.
func (p *planner) best(group uint32, beside []string, nodes []Node) string {
	var best Node
	for _, n := range nodes {
		if p.Fits(n.Info.Node, group) && (best.Info == nil || p.better(group, beside, n, best)) {
			best = n
		}
	}
	if best.Info == nil {
		return ""
	}
	return server(best)
}

func server(n Node) string { return n.Info.Node + "/" + n.Info.Disk }

func (p *planner) better(group uint32, beside []string, a, b Node) bool {
	if a.Drained != b.Drained {
		return b.Drained
	}
	return cmp.Or(
		cmp.Compare(p.near(beside, a), p.near(beside, b)),
		cmp.Compare(p.load[a.Info.Node], p.load[b.Info.Node]),
		cmp.Compare(weight(group, b.Info.Node), weight(group, a.Info.Node)),
	) < 0
}

// near returns how much of its location a node shares with other replicas: mainly how many
// are on its host, then how many are in its zone. A node with unknown location shares
// nothing.
func (p *planner) near(beside []string, n Node) (shared int) {
	for _, r := range beside {
		other, _ := p.members.Node(nodeOf(r))
		if host := n.Info.Host; host != "" && host == other.Info.GetHost() {
			shared += MaxReplicas
		}
		if zone := n.Info.Zone; zone != "" && zone == other.Info.GetZone() {
			shared++
		}
	}
	return shared
}

// scatter moves replicas between settled nodes, so that the replicas of a shard are on
// different hosts and in different zones.
func (p *planner) scatter() []*shoalpb.Place {
	free := p.free()
	return p.each(func(group uint32, placed Placement) (move *shoalpb.Place) {
		most := 0
		for _, from := range free {
			for _, to := range free {
				if gain := p.gain(group, placed, from, to); gain > most {
					most, move = gain, placed.Move(group, server(to), server(from))
				}
			}
		}
		return move
	})
}

// gain returns by how much near falls when a replica moves. It is below 0 if the replica
// cannot move.
func (p *planner) gain(group uint32, placed Placement, from, to Node) int {
	beside := placed.without(server(from))
	if len(beside) == len(placed.Replicas) || !p.Fits(to.Info.Node, group) || slices.ContainsFunc(placed.Replicas, func(r string) bool { return nodeOf(r) == to.Info.Node }) {
		return -1
	}
	return p.near(beside, from) - p.near(beside, to)
}

// balance returns moves from a settled node to another one that has at least two replicas
// fewer. It takes the pair with the largest difference for which a move is possible, and
// returns one move for each shard that could be moved.
func (p *planner) balance() (plan []*shoalpb.Place) {
	type pair struct{ from, to Node }
	var pairs []pair
	free := p.free()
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
		plan = p.each(func(group uint32, placed Placement) *shoalpb.Place {
			if p.gain(group, placed, x.from, x.to) < 0 {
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

// free returns the settled nodes that may get replicas for balance.
func (p *planner) free() []Node {
	return slices.DeleteFunc(p.members.Nodes(), func(n Node) bool { return !n.Up || n.Leaving || n.Drained || !p.Settled(n.Info.Node) })
}

// prefer makes another replica the preferred leader: one whose node may lead and is the
// preferred leader of fewer shards.
func (p *planner) prefer(group uint32, placed Placement) *shoalpb.Place {
	best := 0
	for i, r := range placed.Replicas {
		if p.mayLead(r) && (!p.mayLead(placed.Replicas[best]) || p.heads[nodeOf(r)] < p.heads[nodeOf(placed.Replicas[best])]) {
			best = i
		}
	}
	first, other := nodeOf(placed.Replicas[0]), nodeOf(placed.Replicas[best])
	if best == 0 || p.mayLead(placed.Replicas[0]) && p.heads[first]-p.heads[other] < 2 {
		return nil
	}
	p.heads[first]--
	p.heads[other]++
	replicas := slices.Clone(placed.Replicas)
	replicas[0], replicas[best] = replicas[best], replicas[0]
	return &shoalpb.Place{Group: group, Version: placed.Version, Replicas: replicas}
}

func (p *planner) mayLead(server string) bool {
	n, ok := p.members.Node(nodeOf(server))
	return ok && p.members.current(server) && !n.Leaving && !n.Drained
}
