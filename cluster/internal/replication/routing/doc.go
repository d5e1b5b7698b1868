// Package routing tells a node where a message has to go: to which shards, for persistent sessions, and to which nodes,
// for clean sessions. It looks that up in this node's copy of the directory, the replicated list of nodes, shards and
// routes. A route says that a shard or a node has subscribers for a Topic Filter.
//
// A copy can be trusted while its node holds a lease, because SUBACK waits until every node with a lease has the new
// route. Package lease has the proof.
//
// DESIGN.md says why the package is as it is.
//
// # What it owns
//
// View reads this node's copy of the directory. The copy may lag behind the committed state,
// so a plain read gives hints only. Use Resolve or Certain for reads that must be correct:
// they check that the lease held from before the read until after it. If so, the read has
// missed no subscription that was acknowledged, on any node. Cache remembers where the
// messages of a topic go, until a route changes that affects it. Visibility waits until a
// changed route is known to every node that holds a lease.
//
// # Locks
//
// Cache.mu, Lease.mu and Visibility.mu guard memory only. The goroutine that applies the
// directory's entries takes Cache.mu and Lease.mu while it holds the replica's lock. So nobody
// takes the replica's lock while holding one of these two.
package routing
