// Package directory is the state machine of the directory, the raft group of which every node has a copy. Package
// raftgroup applies the log to it, and package routing reads it. It has what every node must know:
//
//   - the cluster's id and version, and its nodes;
//   - which run of each node is alive. A run is called a process, and its number a boot. A process that was
//     declared dead is fenced;
//   - where the replicas of each shard are, and which shard a Client Identifier or a Topic Name belongs to;
//   - the bans that operators have set, and the users with their groups and access rules (Users);
//   - the routes: for each Topic Filter, the shards with durable subscribers and the processes with transient ones.
//
// Machine is that state. It is pure: a function of the entries applied, without a clock of its own,
// randomness, goroutine or lock. After the same index it is the same on every replica;
// Digest lets tests compare it.
//
// Invariants:
//
//   - A node has at most one process that is up. Boots of a node only rise, and nothing
//     from a boot below MinBoot is ever accepted or matched again.
//   - The fence number counts each NodeUp and NodeDown that changed something. FencesSince
//     returns the fences after a given number.
//   - The routes of a source are as its last consumed RouteChanges say. Changes come on
//     numbered streams (package stream), so none is lost, repeated or out of order.
//   - Match returns no route of a fenced process, from the entry that fenced it on. The
//     entries after it free the memory of those routes in pages.
//
// Concurrency: Match and the methods that only read may run at the same time as each other;
// Apply, Freeze, Restore and (*Checkpoint).Done need the machine exclusively.
// (*Checkpoint).Write may run at the same time as all of them: it takes the lock for short
// periods, through the lock function that it is given. The machine's owner holds the lock.
package directory
