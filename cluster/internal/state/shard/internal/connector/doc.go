// Package connector owns what a shard knows of a connector: its definition, its position at the target, its notes, and where
// it gets its messages. Only package shard calls it. It is as pure as the shard, whose lock guards it.
// cmd/shoal/internal/connector/DESIGN.md has the reasons.
//
// A Connector is stored in the row of its session, which the caller touches before each change. The session's subscriptions
// and queue stay with the shard. So do the dead letters, because they are the queue of a second session.
//
// # Invariants
//
//   - Written counts only within one incarnation and one definition. It is 0 after a restore or a recovery, because the
//     target may have later entries, whose numbers will be used again.
//   - A change of the source applies to new messages only. All that is unread stays with a former reader.
//   - Former readers sort before all others, and read one at a time, each only when it knows its end.
//   - In doubt a message is written twice. It is left out only if exactly one queued message equals it.
//   - Lists of notes are immutable, so readers share them.
//
// # Files
//
//	connector.go   the state, and the commands that change it
//	selection.go   the messages that it leaves out
//	source.go      subscriptions or a history, and rewinds
//	overlap.go     messages that both sources bring
//	notes.go       what its owner stores in the shard
package connector
