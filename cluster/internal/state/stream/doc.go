// Package stream implements numbered streams. They carry commands from one part of Shoal to
// another, so that each command is carried out exactly once and in order.
//
// A stream has one source (a node's process, or the outbox of a shard) and one
// target. Its commands are numbered densely from 1. In is the target's side: it
// is part of a group's replicated state, so it is pure: no clock, no goroutine,
// no lock; its owner calls it from apply, one call at a time.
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
