// Package shard is the state machine of a shard. A shard is a raft group that stores a part of the cluster's sessions,
// retained messages and histories. For each of its Client Identifiers it knows which connection owns the session. For a
// durable (persistent) session it also has all that must survive: subscriptions, the queue and QoS 2 exchanges. Its
// outboxes hold the commands that it has yet to send to other shards, nodes and the directory.
//
// Package raftgroup applies the log to it, and package leader acts on the results. README.md says how to change it, and
// DESIGN.md has the reasons.
//
// Machine is pure. Apply is a function of the state, one log entry and its index: it reads
// no clock, uses no random numbers, never depends on the order of a map, and does no I/O.
// So replicas that applied the same entries have equal states; Digest lets tests compare
// them.
//
// Machine has no locks and starts no goroutines. Its owner calls Apply, Freeze, Done, Restore
// and surveys exclusively; the methods that only read may run at the same time as each other.
// Checkpoint.Write may run at the same time as all of them, and takes the owner's lock for
// short periods.
//
// # Files
//
// The type machine (machine.go) has the sessions, the clock and the parts. Its fields say what is replicated and what is
// derived. kinds.go maps each proposal and command to its method. The rules of a part are in its package below internal.
//
//	sessions              session*.go, role.go, opening.go, resume.go, lifecycle.go, former_owners.go, expiry.go, will.go
//	dead processes        process.go, fence.go
//	subscriptions         subscription.go, subscribe.go, filter_table.go, match.go
//	Shared Subscriptions  internal/share; share*.go call it, and pass messages on
//	delivery              deliver*.go, qos2.go, dispatch.go, outbox.go
//	queues                internal/backlog; queue*.go, tail.go and room.go call it
//	lost messages         losses.go, recent_losses.go
//	histories             internal/history; history*.go call it
//	retained messages     internal/retained; retained.go calls it
//	retained sends        internal/retainedsend; retained_send*.go call it
//	erasing               erase*.go
//	connectors            internal/connector; connector*.go call it, and keep dead letters
//	limits                limits.go, charges.go
//	state file            checkpoint.go, restore.go, session_row.go
//	moving state          transfer*.go, backup_load.go
//	for the leader        effects.go, hints.go, idle.go, query.go, stats.go, clock.go
//	log formats           internal/format
//
// # Sessions
//
// A row exists for each Client Identifier that has an owner (an open connection), a durable session, or former owners.
// The number of a connection is the place of its Open in the log, so it is unique. A command from a connection that is
// not the owner has come late: it changes nothing, and its answer is "not the owner". A connection that lost the
// session stays in the row as a former owner until its node reports that none of its commands is still in transit
// (Drained), or the cluster has declared that run of the node dead (its process is fenced).
//
// # Queues
//
// A matched message is stored once, as a body, with one reference for each copy (match.go). References are numbered by
// seq from 1 in each incarnation of a session. The Packet Identifier is a function of seq, so an entry may be sent only
// while no unfinished entry has the same identifier. Only apply raises the highest seq that may have been sent, and it
// never falls. A long queue keeps only its oldest messages like this (its head), and the rest in files (its tail).
//
// Only package backlog changes a queue. It reports what it has done, and settle carries that out
// after each command. lose counts every lost message, and updateHints ends every entry.
//
// # Time and Wills
//
// The clock is part of the state: every entry carries its leader's time, and the clock is
// the highest time so far. Each entry first handles deadlines that have passed, one page of
// them, and then its proposals; sessions with a deadline are in a heap. A shard does not
// know the routes. So a message that has to be matched, such as a due Will, waits in a list
// until the leader has matched it and proposes a Dispatch.
//
// # Checkpoints
//
// The state file lags behind memory. Freeze quickly fixes the state at one index: it takes
// the list of changed rows and starts a new generation. Write encodes the rows of the list
// later; an Apply that is about to change one of them before that encodes it first. So call touch
// before changing a session, and file.Touch before changing another object. Bodies
// are written only for rows that refer to them, so a message that was finished before a
// checkpoint is never written to the file.
package shard
