// Package bootstrap lets empty nodes create exactly one cluster together, or wait until there is one to join. For
// example, three new nodes with --bootstrap-expect=3 find each other by gossip, and agree on a cluster id and on raft's
// first configuration. Package cluster runs it at the start of a node.
//
// A disk is a node's data directory, which has a random id. A node whose directory was wiped has a new disk.
//
// # The rule
//
// A set has N = --bootstrap-expect members "node/disk". A disk promises itself to one exact
// set at a time, and fsyncs the promise. When a member sees that all members of its set are
// promised to the set, it is "born": it fsyncs the cluster id. The id is a hash of the set
// and of the nonce of its lowest member, so all members compute the same one. A member that
// sees another member born with its set is born with that id, too. Then each member
// bootstraps raft with the set as configuration. So a cluster can work only if a majority
// of its set's disks is born with it.
//
// States of a disk, all of them durable, each change one fsync:
//
//	free ──► promised(S) ──► born(S)
//	 ▲            │             ▲
//	 └── void(S) ◄┘ ────────────┘ (only on seeing another one born(S))
//
// # Giving up
//
// A set can become impossible: a member has come back with another disk, is born elsewhere,
// or is promised to a set that sorts lower (if two sets compete for a member, the lower one
// wins). A member that sees this fsyncs void(S), and does not count for a birth from then
// on. Members that see a void member do the same, so no separate message is needed. A void
// member becomes free again only when it has asked all other members of S in one round, and
// none of them was promised(S) or born(S). It waits for members that it cannot reach,
// because they may be born. Otherwise such a member could be left alone with the id of a
// cluster that never gets a majority.
//
// # Why there are not two clusters
//
// Let x be a member of S that became free after void(S), and suppose some disk is born(S)
// and still exists when x's round ends. The first disk that was born saw all members
// promised in one round, x too, so that was before x was void. For the time when x asked
// the disk in question there are three cases. It was born already: then x would have seen
// that. It was not promised(S): then it could be born only after a new promise and a new
// round, which would see x void. It was void, and was born later because it saw another
// disk born: then the same holds for that disk, and so on, back to one that x saw. So no
// such disk exists: a member that leaves S leaves no cluster behind. Two rules make sure
// that slow answers do not break this argument. The findings of a round count only if this
// disk's state has not changed since the round began. For a void disk they count only if it
// has not told anyone since then that it is void. The state is read and changed under one
// lock, which is also held during the disk write.
//
// So a disk belongs to one cluster, and two clusters could only come from two sets without
// a common disk. Promises cannot prevent that. Therefore N must be more than half of all
// nodes that are started together.
//
// # Joining
//
// A free disk that sees a cluster takes its id, without being a founder, once the cluster
// is established: most founders are born, or another node has joined. So if a birth is
// given up, its id has not reached other nodes. When the cluster knows that every founder
// is born, or that its disk never will be, each founder calls Settle. From then on the
// cluster counts as established, even if founders leave it later.
//
// # What is assumed
//
// A disk that was replaced does not come back; a node answers with one disk at a time
// (while gossip shows the old disk alive the node counts as unreachable); no born disk is
// wiped in the moment between two answers of one round. If a node is lost for ever after
// its promise, a node with the same name must replace it; the log of the other nodes says
// that they wait for it.
//
// # Crashes
//
// Before a promise there is nothing to restore. After a promise, a void or a birth, Run
// continues from the state on the disk; collecting answers needs no other state. After a
// birth and before the bootstrap, Run returns at once with the set, which is stored with
// the promise. The caller then bootstraps raft, as it does at every start while the raft
// log is empty.
//
// # Goroutines and locks
//
// Run uses its caller's goroutine. The RPC server may call Answer at any time, also before
// and after Run. state.mu guards state and disk, and is not held during a Hello.
package bootstrap
