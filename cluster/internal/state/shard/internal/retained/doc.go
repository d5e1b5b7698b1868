// Package retained owns the retained messages of a shard (MQTT 5 §3.3.1.3). Only package shard changes them. It is as pure as
// the shard, whose lock guards it, and it knows no sessions.
//
// A Store has a register for each topic with a retained message, and enforces the limits for them. A View only reads it.
// Recent is no part of the replicated state: it keeps what connected clients have lately been sent with QoS 0.
//
// # Invariants
//
//   - Each register has one reference to its body, and one charge to its publisher in the quota.Book.
//   - No register has an empty payload. One whose message has expired stays until Expire, and a View leaves it out.
//   - A message that is not larger than the one that it replaces always fits, also after a limit was lowered.
//   - If a message does not fit and nobody is told, its topic has none afterwards. So an outdated value never stays unnoticed.
//   - Import checks no limit, because its messages were acknowledged.
//   - The Store touches a register's row before it changes it.
//
// # Files
//
//	store.go    the registers, their indexes and their rows
//	limits.go   whether a message fits, and who is charged for it
//	view.go     what the leader reads
//	recent.go   deliveries of QoS 0 that may have to be sent again
package retained
