// Package backlog owns the message queues of a shard's persistent sessions, and enforces their limits: those of each
// queue, and the budgets of memory and disk that all share. Only package shard calls it.
//
// A Queue has a head, whose entries are in memory and have numbers, and while it is long a tail in files. Others may
// read a Queue, but only the Store changes it. The Store decides what a queue accepts, what it drops, how much of it
// may be sent, and whose messages go when a budget is used up. It is as pure as the shard, and the shard's lock guards
// it.
//
// The Store never calls the shard. What it must know of a session comes with each call, in a Handle. What it has done
// stays in two lists until the shard takes them:
//
//   - Changes are the counts and events that concern the rest of the replicated state.
//   - Touched are the queues that have changed, for the leader's hints.
//
// # Invariants
//
//   - A message leaves a queue only with an Outcome or a loss.Reason, which is in Changes.
//   - The Store touches a session's row before it changes the queue.
//   - The entries of each queue are charged to its payer (see package quota) in the quota.Book, except those of QoS 0.
//   - Nothing depends on the order in which several queues get one message: see BeginFanOut.
//
// # Files
//
//	queue.go, store.go, changes.go   the types
//	limits*.go, policy.go            the limits of one queue, and what it does at them
//	offer.go, remove.go, window.go   messages come, go, and may be sent
//	shortage.go, inherited.go        when the publishers of a queue must stop
//	loan.go                          what a queue takes beyond its limits while its client's window grows
//	light.go                         entries of QoS 0, which count for no other limit
//	spare.go, expired.go             denied and expired entries, which cost no other
//	cached.go                        entries for bodies that the shard has cached
//	budget*.go                       the limit for all queues
//	tail*.go                         long queues, and the disk budget of format 14
//	room*.go                         the quotas and evictions of package capacity
//	share.go, setaside.go            what members of Shared Subscriptions and connectors need of tails
//	rows.go                          state files, backups and transfers
package backlog
