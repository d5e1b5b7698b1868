package directory

import shoalpb "github.com/shoalmq/shoal/proto"

// A process that is fenced for its silence has a grace, in which the shards keep its sessions. It ends when the process comes
// back, or with a NodeDown. The order in this log decides between the two: see ../DESIGN.md.

// Origin returns the first boot of the node's process that has outlived a fence, 0 if there is none. kept says that the
// process is in its grace. Otherwise it is up.
func (m *machine) Origin(node string) (boot uint64, kept bool) { return m.streams.Origin(node) }

// HasGraces reports whether any process is in its grace.
func (m *machine) HasGraces() bool {
	for name := range m.nodes {
		if _, kept := m.Origin(name); kept {
			return true
		}
	}
	return false
}

// grantClaim returns the origin with which a process that is admitted goes on, 0 if it begins anew.
func (m *machine) grantClaim(up *shoalpb.NodeUp) uint64 {
	origin, kept := m.Origin(up.Node.Node)
	if kept && origin == up.Resumes && m.nodes[up.Node.Node].Info.Disk == up.Node.Disk {
		return origin
	}
	return 0
}

// endGrace gives up the process of a node, if it is in its grace.
func (m *machine) endGrace(node string, eff *Effects) {
	if _, kept := m.Origin(node); kept {
		m.nodes[node].Fence = m.fenceBelow(node, m.MinBoot(node), eff)
	}
}
