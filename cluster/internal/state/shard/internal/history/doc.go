// Package history owns the histories of a shard, and the positions of their readers. Only package shard changes them. It is as
// pure as the shard, whose lock guards it. cluster/internal/state/spool/DESIGN.md has the reasons.
//
// A History is a spool that only retention trims. It is stored in the row of a reserved session, which nobody opens and whose
// subscriptions bring the routes. The Table knows that session only as a row to touch. It returns what has become of each
// message, and keeps what the leader must hear in Changes.
//
// A reader is a subscription to a history, and may be in any shard. Readers are those of one session.
//
// # Invariants
//
//   - The Table touches a history's row before it changes the history.
//   - Offsets only rise. After a restore or a recovery they skip all that readers may have seen.
//   - Retention removes whole parts, oldest first, and the open one block by block. It waits while slots move or a backup is loaded.
//   - NextExpiry is when retention has something to remove. Whatever makes that earlier sets Changes.DeadlineMoved.
//   - No shortage removes a part behind the pin. Only max-age does, and a max-bytes that somebody has chosen.
//   - A record that a reader can no longer get counts as missed in its cursor, once.
//   - Definitions, pins and readers' subscriptions are immutable, because checkpoints and the leader share them.
//
// # Files
//
//	table.go       the types; histories are added, changed and removed
//	records.go     messages are stored and erased
//	retention.go   the oldest parts go, for a history's own limits and for the disks
//	periods.go     when a history has kept what
//	pins.go        what is unread counts as a queue, and stops publishers
//	lost.go        what was unread when a history or a reader went
//	rows.go        state files and backups
//	readers.go     the readers of one session
//	view.go, unread.go, outlook.go   what the leader reads
package history
