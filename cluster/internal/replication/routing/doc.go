// Package routing is this node's view of the directory, the replicated list of nodes, shards
// and routes.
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
