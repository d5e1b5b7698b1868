// Package round lets clients that connect at the same time take their steps together.
//
// A client that connects and subscribes needs a log entry of its shard, one of the directory, and a
// search for retained messages. Each of these costs many times as much as a client's part in it.
// If every node sent at once whatever it has, then entries would follow each other as fast as the
// processors allow, with few clients in each. DESIGN.md has the figures.
//
// # What it owns
//
// A Cycle belongs to a node. It says when the waiting clients of this node take a step: in a crowd,
// one kind of step after the other. Regulars belong to whoever serves all nodes, such as the leader
// of a group. They say for which nodes it is worth waiting. All nodes get their answers at the same
// time, so they begin the next step together.
//
// # What always holds
//
// This package decides only when something is sent, never what or in which order. Every wait is
// bounded. While a node or shard hangs, steps do not take turns, so it delays the clients of others
// only at first. Without a crowd, no step waits.
//
// # Locks and goroutines
//
// A Cycle has one lock, which is not held while it calls a function that it was given, and one
// timer. Regulars are pure: time is an argument.
package round
