// Package control is the cluster's control plane: it detects dead nodes, places replicas, and carries out operators'
// commands such as drain and remove. The node that leads the directory makes these decisions, and the other nodes
// forward requests to it.
//
// # What it owns
//
// While this node leads the directory, Controller has a reconciler, and the leases with which nodes may serve clients
// (package lease). When a lease has run out, that run of the node (its process) is recorded as down. This fences it: no
// group accepts its commands any more. The reconciler moves replicas to where they should be, one step at a time, also
// away from nodes that stay down. Each step needs a quorum of the group before and after it. A slotMover gives shards
// that were added their part of the sessions; DESIGN.md says how. None of them has state that a successor needs:
// unfinished moves are recorded in the directory and in the groups' configurations.
//
// On every node, Controller changes the configuration of the groups that this node leads when
// the directory's leader asks for it, forwards operators' commands, and counts how long nodes are down.
//
// # Locks and goroutines
//
// leaseServer.mu guards the leases, absences.mu the counts. Controller.operatorMu is held while an
// operator's command is checked and committed. Controller.Lead starts the goroutines of the leader,
// and returns a function that waits for them.
package control
