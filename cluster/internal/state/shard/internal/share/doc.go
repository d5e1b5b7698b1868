// Package share owns the Shared Subscriptions of a shard (MQTT 5 §4.8.2): who their members are, what the directory is told of
// them, and which member gets a message. Only package shard calls it. It is as pure as the shard, whose lock guards it.
//
// Shards do not match a Shared Subscription, because the publisher's node chooses which shard gets a message. Its choice is a
// shoalpb.Pick, and the Table chooses among the members in this shard. It never sees the strategy, only what
// cluster/internal/replication/routing/share.go has made of it in the fields of the Pick.
//
// The Table knows a member by its Client Identifier, and by a handle that it only hands back. It is told who joins, leaves and
// connects. A fence and a queue change too often for that, so each choice is given a function that returns a member's Load.
//
// The shard itself passes a queued message on to another member, because each step finishes an entry, makes a message due, or
// creates a session. Backlogs only remembers in which queues to look.
//
// # Invariants
//
//   - All lists of members are sorted by Client Identifier, so that all replicas choose the same one.
//   - After each log entry, the route that was announced last is that of the present members. A group without members is gone.
//   - Connected members come first, unless their queues are full. Barred members come last.
//   - A message that a member has passed on does not go to that member again.
//   - The turn moves only for a message that names no member.
//   - The Table touches a group's row before it changes its turn, its route or how many are behind.
//
// # Files
//
//	table.go      groups and their members
//	route.go      what the directory is told
//	pick.go       who gets a message
//	barred.go     members that may read none of the topics
//	backlogs.go   queues with messages that other members could get
package share
