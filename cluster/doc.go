// Package cluster is the replicated side of a node. It keeps what must survive the loss of a node in raft groups, and
// talks to the other nodes. Node implements broker.Cluster for the MQTT side, and answers the HTTP API's questions
// about the cluster.
//
// There are two kinds of raft group. The directory lists the nodes and users, and says where subscribers are; every
// node has a copy. Each shard keeps a part of the persistent sessions, their queues and the retained messages.
//
// # What it owns
//
// Node runs a node from Open to Close: it opens the data directory and the network, creates or joins the cluster, opens
// its replicas of raft groups, and then runs one process after another. A process is one run of this node as the other
// nodes see it, and its number is called its boot. When a process has not renewed its lease in time, the cluster
// declares it dead, or fences it: nothing with that boot is accepted any more. If the node is in fact alive, it goes on
// with the next boot, and the operating system's process continues.
//
// The packages below do the work: raftgroup replicates state, routing finds out where messages go, link serves client
// connections, leader and control do the work of leaders, report shows the state to operators. docs/architecture.md has
// the map and a glossary, and DESIGN.md the rules that span these packages.
//
// Node's methods lie in several files, by subject:
//
//   - Start and stop: node.go, config.go, bootstrap.go, announce.go, run.go, ready.go, stop.go.
//   - Network: network.go, rpc.go, leasestream.go, reachability.go.
//   - Replicas: replicas.go, leadership.go, memory.go.
//   - Health: health.go, silence.go, slowdisk.go, diskspace.go, freeze.go.
//   - Data directory: disk.go, rollback.go, replacedisk.go, recover.go.
//   - For the rest of the program: operate.go, reports.go, publish.go, and job.go, which runs a job on one node.
//
// # Acknowledgements
//
// Nothing here calls a done function with a nil error before a quorum has fsynced the change.
// Every path ends in raftgroup.Replica.Propose, which reports the result after raft has
// committed the entry and this node has applied it.
//
// # Locks
//
// A lock guards memory; none is held during a write to a connection, an RPC, a proposal or a done function. The one
// exception is a run of messages from another process: routing.View.Passing and link.inbox.mu are held while the
// broker's Deliver, which never waits, takes them. This keeps the deliveries of a stream in order.
//
// Some mutexes guard no memory, but let only one goroutine at a time do a piece of work. They are
// held until that is done, and taken before any lock that guards memory: Controller.operatorMu of package
// control, dispatcher.dispatchMu and nodeFeed.requestMu of leader, publishState.flushMu of link, and
// Membership.changing, Checkpoints.writing and Replica.life of raftgroup.
//
// The file order.go of package broker/lockorder has the order in which locks may be taken.
// Tests with the race detector check the order, and that no lock is held during any of the above.
//
// The goroutine that applies a group's entries holds raftgroup.Replica.mu for writing while it
// applies, and passes on the effects after it has released the lock.
//
// # Goroutines
//
// The task.Set of its owner starts each goroutine that lasts. When the owner ends, it waits for them.
// Other goroutines end with the context or the call that they serve.
package cluster
