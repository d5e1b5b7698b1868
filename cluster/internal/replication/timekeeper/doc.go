// Package timekeeper finds out how long a raft group was without a leader, and advances the group's clock by that time.
// For example, if all nodes were off for two hours, a session that had one hour left must expire. But a machine that
// starts with a wrong date must not make all sessions expire.
//
// A group's clock counts the time that passes, on the boot-time clock of its leader (raftgroup.Clock).
// Nobody can set that clock, so wall clocks do not matter while nodes run. After all nodes were down, the
// new leader has to find out for how long.
//
// For that the group stores an anchor: what the clocks of its voters showed at one moment of its own clock.
// The leader compares the anchor with what they show now:
//
//   - If a machine has not restarted, its boot-time clock has the answer.
//   - Otherwise the wall clocks of a majority must have advanced equally. The clock that has advanced
//     least counts, even if it is not among these. If a majority was synchronised then and is now, only
//     those are compared. If not, they may all be wrong alike, and at most one hour counts.
//   - Otherwise the downtime does not count.
//
// The leader decides once, before it serves. A group has one clock, so a later step would also age the sessions
// and messages that have come since the start. It therefore waits up to NTPWait if NTP could still confirm a
// long downtime. Nothing is committed meanwhile, so another leader or another restart begins with the same anchor.
// The directory does not wait: nodes need it for their leases, and a ban that lasts longer deletes nothing.
//
// An anchor that is out of date would turn a step of a wall clock, or time that did not count, into downtime
// at the next restart. So a leader replaces it before it serves, and whenever a clock has moved against the
// group's. A clock that is set back may have been right before, so the anchor keeps its former time for a day.
// So a machine that boots with the same wrong clock again and again costs the hour only once.
//
// A group without a leader cannot replace its anchor. So each node also records the steps of its own wall clock
// on its disk (Steps), and its readings include them. What it has seen as a step is no downtime.
package timekeeper
