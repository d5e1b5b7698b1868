package directory

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Node is what the directory knows about a node. Info is read-only.
type Node struct {
	Info *shoalpb.NodeInfo
	// Up: the process Info.Boot is alive as far as the directory knows. A founding member
	// that has never announced itself is down with boot 0.
	Up bool
	// Fence is the fence number of the last NodeUp or NodeDown of this node, 0
	// if there was none.
	Fence uint64
	// Drained and Leaving are set by an operator: see SetNode.
	Drained, Leaving bool
	// refused are former disks of the node, which may never join again.
	refused []string
	// removed: the node is no member any more. The record is kept only to refuse its disks.
	removed bool
	// readmitted: the removed node may replace its disk with an empty one. That ends when it has joined.
	readmitted bool
	// retired: a program has drained the node, not an operator. That outlasts its removal.
	retired bool
}

// refuseDisk makes sure that a disk of n can never join again.
func (n *Node) refuseDisk(disk string) {
	n.refused = append(slices.Clone(n.refused), disk)
	n.refused = n.refused[max(0, len(n.refused)-maxRefusedDisks):]
}

// nodeTable has the nodes by name, including removed ones. A node has one disk, and at most one
// process that is up.
type nodeTable map[string]*Node

// members returns the nodes that were not removed, in name order.
func (t nodeTable) members() []Node {
	nodes := make([]Node, 0, len(t))
	for _, name := range slices.Sorted(maps.Keys(t)) {
		if n := t[name]; !n.removed {
			nodes = append(nodes, *n)
		}
	}
	return nodes
}

// member returns a node that was not removed.
func (t nodeTable) member(name string) (Node, bool) {
	n, ok := t[name]
	if !ok || n.removed {
		return Node{}, false
	}
	return *n, true
}

// isCurrentDisk reports whether a server's node is a member, and still has this disk.
func (t nodeTable) isCurrentDisk(server string) bool {
	node, disk, _ := strings.Cut(server, "/")
	n, ok := t.member(node)
	return ok && n.Info.Disk == disk
}

func (t nodeTable) isUp(server string) bool {
	n, _ := t.member(nodeOf(server))
	return n.Up && t.isCurrentDisk(server)
}

func (t nodeTable) isAbandoned(server string) bool {
	n, _ := t.member(nodeOf(server))
	return !t.isCurrentDisk(server) || !n.Up && (n.Drained || n.Leaving)
}

// ClusterID returns the cluster's id, "" before birth.
func (m *machine) ClusterID() string { return m.clusterID }

// Version returns the cluster version, which every running node can serve. It never falls; a node
// that cannot serve it is refused.
func (m *machine) Version() uint32 { return m.version }

// Nodes returns all nodes in name order, without those that were removed.
func (m *machine) Nodes() []Node { return m.nodes.members() }

// Node returns a node that was not removed.
func (m *machine) Node(name string) (Node, bool) { return m.nodes.member(name) }

// IsUp reports whether a server's node is up with this disk.
func (m *machine) IsUp(server string) bool { return m.nodes.isUp(server) }

// FencesSince returns the fences that a group at this fence number has not applied yet. For each node
// that changed later, it returns the lowest boot that is not fenced, in the order of the nodes' last
// changes.
func (m *machine) FencesSince(number uint64) []*shoalpb.NodeBoot {
	changed := map[uint64]string{}
	for name, n := range m.nodes {
		if n.Fence > number {
			changed[n.Fence] = name
		}
	}
	var fences []*shoalpb.NodeBoot
	for _, fence := range slices.Sorted(maps.Keys(changed)) {
		name := changed[fence]
		origin, kept := m.Origin(name)
		fences = append(fences, &shoalpb.NodeBoot{Node: name, Boot: m.MinBoot(name), Origin: origin, Kept: kept})
	}
	return fences
}

// createNodes makes the founding members the nodes of a new cluster.
func (m *machine) createNodes(b *shoalpb.Birth) {
	m.clusterID, m.version = b.ClusterId, b.Version
	for _, member := range b.Members {
		m.nodes[member.Node] = &Node{Info: &shoalpb.NodeInfo{Node: member.Node, Disk: member.Disk}}
	}
}

// applyNodeUp admits a process and fences all lower boots of its node. It returns the
// reason of a refusal, or "".
func (m *machine) applyNodeUp(up *shoalpb.NodeUp, eff *Effects) string {
	info := up.Node
	if refused := m.Refuse(info); refused.Reason != "" {
		return refused.Reason
	}
	known := m.nodes[info.Node]
	if known != nil && known.Up && known.Info.Boot == info.Boot {
		// The same process again; its addresses may have changed.
		if !proto.Equal(known.Info, info) {
			known.Info = info
			eff.Nodes = true
		}
		return ""
	}
	now := &Node{Info: info, Up: true}
	if known != nil {
		now.refused = known.refused
		if known.Info.Disk != info.Disk && !known.removed {
			now.refuseDisk(known.Info.Disk)
		}
		if !known.removed {
			now.Drained, now.Leaving, now.retired = known.Drained, known.Leaving, known.retired
		}
	}
	now.Fence = m.fence(&shoalpb.NodeBoot{Node: info.Node, Boot: info.Boot, Origin: m.grantClaim(up)}, eff)
	m.nodes[info.Node] = now
	m.raiseVersion()
	return ""
}

// applyNodeDown fences a process or ends its grace, unless the node has another one by now.
func (m *machine) applyNodeDown(down *shoalpb.NodeDown, eff *Effects) string {
	n := m.nodes[down.Node]
	switch {
	case n == nil || n.Info.Boot != down.Boot:
	case n.Up:
		fence := &shoalpb.NodeBoot{Node: down.Node, Boot: down.Boot + 1}
		if down.Keep && m.activeTransfer == nil {
			fence.Origin, fence.Kept = m.streams.OriginOf(down.Node, down.Boot), true
		}
		n.Up, n.Fence = false, m.fence(fence, eff)
	case !down.Keep:
		m.endGrace(down.Node, eff)
	}
	return ""
}

// applySetNode records what an operator wants for a node. It returns the reason of a
// refusal, or "".
func (m *machine) applySetNode(s *shoalpb.SetNode, eff *Effects) string {
	n := m.nodes[s.Node]
	if n == nil || n.removed && !s.Readmit {
		return fmt.Sprintf("there is no node %q", s.Node)
	}
	if n.removed {
		n.readmitted, eff.Nodes = true, true
		return ""
	}
	if n.Drained != s.Drained || n.Leaving != s.Leaving || n.retired != s.Retired {
		n.Drained, n.Leaving, n.retired = s.Drained, s.Leaving, s.Retired
		eff.Nodes = true
	}
	return ""
}

// removeNode removes a node, fences its processes, and refuses its disk for ever.
func (m *machine) removeNode(name string, eff *Effects) {
	n := m.nodes[name]
	n.Up, n.Drained, n.Leaving, n.removed = false, false, false, true
	n.refuseDisk(n.Info.Disk)
	n.Fence = m.fenceBelow(name, max(n.Info.Boot+1, m.MinBoot(name)), eff)
	m.raiseVersion()
}

// raiseVersion sets the cluster version to the highest one that all nodes can serve. It
// does not rise while a founding member has not announced itself.
func (m *machine) raiseVersion() {
	lowest := ^uint32(0)
	for _, n := range m.nodes {
		if !n.removed {
			lowest = min(lowest, n.Info.Version)
		}
	}
	if lowest != ^uint32(0) {
		m.raiseVersionTo(lowest)
	}
}

// applyRaiseVersion raises the version without waiting for all nodes. Those that cannot serve it are refused from now on.
func (m *machine) applyRaiseVersion(r *shoalpb.RaiseVersion, eff *Effects) string {
	if m.clusterID == "" {
		return "the cluster has not been created yet"
	}
	m.raiseVersionTo(r.Version)
	eff.Nodes = true
	return ""
}

func (m *machine) raiseVersionTo(version uint32) {
	m.version = max(m.version, version)
	m.users.migrateConnectors(m.version)
}

// reduceToOneNode makes server the only node, in a cluster with another id. All processes that the
// former cluster can have had are fenced, and the disks of the other nodes refused.
func (m *machine) reduceToOneNode(clusterID string, server *shoalpb.NodeDisk, eff *Effects) {
	m.clusterID = clusterID
	for _, name := range slices.Sorted(maps.Keys(m.nodes)) {
		n := m.nodes[name]
		n.Up, n.Drained, n.Leaving, n.retired = false, false, false, false
		if name != server.Node && !n.removed {
			n.removed = true
			n.refuseDisk(n.Info.Disk)
		}
		boot := m.MinBoot(name) + recoverJump
		if name == server.Node && n.Info.Disk == server.Disk && !m.rulesOf(m.version).RecoveryFencesAll { // wrong if the node had another disk later
			boot = max(m.MinBoot(name), 1)
		}
		n.Fence = m.fenceBelow(name, boot, eff)
	}
	m.readmitDisk(server)
}

// readmitDisk makes server the present disk of its node, even if the disk was refused or the node
// removed.
func (m *machine) readmitDisk(server *shoalpb.NodeDisk) {
	n := m.nodes[server.Node]
	if n == nil {
		n = &Node{Info: &shoalpb.NodeInfo{Node: server.Node, Disk: server.Disk, Version: m.version}}
		m.nodes[server.Node] = n
	}
	n.refused = slices.DeleteFunc(slices.Clone(n.refused), func(disk string) bool { return disk == server.Disk })
	if n.Info.Disk != server.Disk {
		n.refuseDisk(n.Info.Disk)
		info := proto.Clone(n.Info).(*shoalpb.NodeInfo)
		info.Disk, info.Boot = server.Disk, 0
		n.Info = info
	}
	n.removed, n.readmitted = false, false
}
