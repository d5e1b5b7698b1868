package report

import (
	"cmp"
	"maps"
	"net"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file answers "what may fail next?". The overview, the metrics and the list of problems all ask here.

// Risk is one thing whose failure would stop the directory or a shard.
type Risk struct {
	// Kind says what would fail. A machine or a zone is listed if it is worse than each of its nodes.
	Kind string `json:"kind" jsonschema:"enum=node,enum=host,enum=zone"`
	Name string `json:"name"`
	// Nodes are those that would fail with it.
	Nodes []string `json:"nodes"`
	// Stops are the groups that would lose their majority.
	Stops []string `json:"stops"`
	// Move is the node that is best moved away from a machine or a zone. It is missing if all nodes are there.
	Move string `json:"move,omitempty"`
}

// redundancy is how well a cluster is prepared for more failures.
type redundancy struct {
	// canLose is how many more nodes may fail at once, whichever they are, while every group keeps its
	// majority. It is -1 if a group has none.
	canLose int
	// down counts nodes. missing counts the replicas of shards on nodes that are down, or on disks that are gone.
	down, missing int
	// moving counts the shards whose replicas are being moved.
	moving int
}

// quorum is what is left of a group.
type quorum struct {
	group string
	up    []string // the nodes of its voters that are up
	spare int      // how many of them may fail; negative if it has no majority
}

// quorumsOf returns the nodes of s that are up, and the quorums of the directory and the shards. Nodes in silent count as down.
func quorumsOf(s *Status, silent []string) (up []NodeStatus, all []quorum) {
	up = slices.DeleteFunc(slices.Clone(s.Nodes), func(x NodeStatus) bool { return !x.Up || slices.Contains(silent, x.Node) })
	add := func(group string, servers []string) {
		q := quorum{group: group}
		for _, x := range up {
			if slices.Contains(servers, x.Node+"/"+x.Disk) {
				q.up = append(q.up, x.Node)
			}
		}
		q.spare = len(q.up) - (len(servers)/2 + 1)
		all = append(all, q)
	}
	add(shoalpb.GroupName(0), s.Voters)
	for _, p := range s.Placement {
		add(p.Group, p.Replicas)
	}
	return up, all
}

// redundancyOf computes the redundancy from the nodes, voters and placement of s. Nodes in silent count as down.
func redundancyOf(s *Status, silent ...string) redundancy {
	up, quorums := quorumsOf(s, silent)
	r := redundancy{canLose: quorums[0].spare, down: len(s.Nodes) - len(up)}
	for i, p := range s.Placement {
		q := quorums[1+i]
		r.missing, r.canLose = r.missing+len(p.Replicas)-len(q.up), min(r.canLose, q.spare)
		if p.Joining != "" || p.Leaving != "" {
			r.moving++
		}
	}
	r.canLose = max(r.canLose, -1)
	return r
}

// Risks returns the nodes, machines and zones whose failure would stop a group that works now. Nodes in silent count as down.
func (s *Status) Risks(silent ...string) (list []Risk) {
	up, quorums := quorumsOf(s, silent)
	for _, domain := range []struct {
		kind string
		of   func(NodeStatus) string
	}{
		{"node", func(x NodeStatus) string { return x.Node }},
		{"host", s.machineOf},
		{"zone", func(x NodeStatus) string { return x.Zone }},
	} {
		nodes := map[string][]string{}
		for _, x := range up {
			if name := domain.of(x); name != "" {
				nodes[name] = append(nodes[name], x.Node)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(nodes)) {
			r := Risk{Kind: domain.kind, Name: name, Nodes: slices.Sorted(slices.Values(nodes[name]))}
			r.findStops(quorums)
			if len(r.Nodes) == 1 || len(r.Nodes) == len(up) {
				r.Move = ""
			}
			if r.isWorseThanParts(list) {
				list = append(list, r)
			}
		}
	}
	return list
}

// machineOf returns the host that a node names, or else the one at which others dial it. Loopback tells nothing.
func (s *Status) machineOf(x NodeStatus) string {
	dialled, _, _ := net.SplitHostPort(x.RPC)
	isNamed := slices.ContainsFunc(s.Nodes, func(other NodeStatus) bool { return other.Host == dialled })
	if x.Host != "" || !isNamed && (dialled == "localhost" || net.ParseIP(dialled).IsLoopback()) {
		return x.Host
	}
	return dialled
}

// findStops sets Stops, and Move to the last of the nodes that are in most of these groups.
func (r *Risk) findStops(quorums []quorum) {
	counts := map[string]int{}
	for _, q := range quorums {
		lost := slices.DeleteFunc(slices.Clone(q.up), func(node string) bool { return !slices.Contains(r.Nodes, node) })
		if 0 <= q.spare && q.spare < len(lost) {
			r.Stops = append(r.Stops, q.group)
			for _, node := range lost {
				counts[node]++
			}
		}
	}
	r.Move = slices.MaxFunc(r.Nodes, func(a, b string) int { return cmp.Or(counts[a]-counts[b], cmp.Compare(a, b)) })
}

// isWorseThanParts reports whether r stops a group that none of the smaller risks within it stops.
func (r *Risk) isWorseThanParts(smaller []Risk) bool {
	return slices.ContainsFunc(r.Stops, func(group string) bool {
		return !slices.ContainsFunc(smaller, func(part Risk) bool {
			isOutside := slices.ContainsFunc(part.Nodes, func(node string) bool { return !slices.Contains(r.Nodes, node) })
			return !isOutside && slices.Contains(part.Stops, group)
		})
	})
}

// redundancyGauge returns a metric that a node reports only while it has a lease: without one its copy
// of the directory may be outdated.
func redundancyGauge(name, help string, read func(redundancy) int) metricDef[*Reporter] {
	return metricDef[*Reporter]{name, help, nil, func(n *Reporter, emit emitFunc) {
		if n.view.Lease.IsValid() {
			var s Status
			n.readDirectory(&s)
			emit(float64(read(redundancyOf(&s))))
		}
	}}
}

// emitSharedHosts reports the machines whose risk a move would end.
func emitSharedHosts(n *Reporter, emit emitFunc) {
	if !n.view.Lease.IsValid() {
		return
	}
	var s Status
	n.readDirectory(&s)
	for _, r := range s.Risks() {
		if r.Kind == "host" && r.Move != "" {
			emit(1, r.Name, r.Move)
		}
	}
}
