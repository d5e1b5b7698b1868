// Package stream makes a raft group apply each command exactly once and in order, although senders repeat commands
// after a timeout or a change of leader. A sender numbers its commands, and the group remembers the last number that it
// has applied. The state machines of packages shard and directory both use it.
//
// A stream has one source and one target. The source is the outbox of a shard, or a process: one run of a node,
// numbered by its boot. A boot is fenced when the cluster has declared it dead. Commands are numbered from 1 without
// gaps. In is the target's side: it is part of a group's replicated state, so it is pure: no clock, no goroutine, no
// lock; its owner calls it from apply, one call at a time.
//
// Invariants of In:
//
//   - A number is consumed at most once, and only after all lower numbers of its stream: a
//     batch is accepted only if it begins at or below last+1.
//     The exceptions follow a restore: see Adopt and diverged.go.
//   - All numbers of an accepted batch are consumed, whatever the answers are. A refused
//     batch consumes nothing and changes nothing.
//   - An answer other than "done" is kept until the source confirms it (Batch.Answered), so
//     a repeated command gets the same answer. A repeated number without a kept answer gets
//     "done", as it did the first time.
//   - Nothing from a fenced boot is ever accepted: each node's lowest boot that is not
//     fenced, and the fence number, only rise. A process that comes back with another boot
//     continues the stream of its first one, its origin.
//   - If the source of a batch knew more fences than the target, the batch is refused until
//     the target has caught up. Otherwise, when a client moves away from a dead process,
//     late commands of the dead process could arrive after the client's new ones.
package stream
