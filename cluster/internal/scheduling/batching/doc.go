// Package batching decides when commands wait for each other, so that many clients share one log entry. An entry costs
// many times as much as one client's part in it. If every node sent at once whatever it has, entries would follow each
// other as fast as the processors allow, with few clients in each. DESIGN.md has the reasons and figures.
//
// There are two independent mechanisms. Both decide only when something is sent, never what or in which order, and every
// wait is bounded.
//
// # Rounds
//
// Rounds are for clients that connect at the same time (round_*.go). A client that connects and subscribes takes three
// steps: a log entry of its shard, one of the directory, and a search for retained messages.
//
// A Cycle belongs to a node, and says when its waiting clients take a step. If many connect at once (a crowd), they
// take each step together, which is a round. Regulars belong to whoever serves all nodes, such as the leader of a
// group. They say which nodes are likely to send again soon, so that it is worth waiting for them. All nodes get their
// answers at the same time, so they begin the next step together.
//
// While a node or shard hangs, steps do not take turns, so it delays the clients of others only at first. Without a
// crowd, no step waits.
//
// # Beats
//
// Beats are for many clients that seldom send (beat_*.go). They also let the entries of all groups share flushes, writes
// and wake-ups.
//
// A command is paced if its client does not wait for the answer in order to send more. A busy group makes its entries
// of paced commands on beats: the multiples of an interval on its leader's wall clock. A node's Tempo chooses the intervals,
// the leader's Schedule says when an entry is due, and a sender's Pace lets a batch leave just in time for it.
// Nothing relies on the clocks of two nodes to agree.
//
// # Locks and goroutines
//
// A Cycle has one timer and one lock, which is not held while it calls a function that it was given. Tempo has a lock too.
// The other types are pure: time is an argument.
package batching
