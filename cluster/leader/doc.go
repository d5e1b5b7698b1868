// Package leader does what a node has to do while it leads a shard, besides committing.
//
// DESIGN.md says why the package is as it is.
//
// # What it owns
//
// Leads has a Lead for each shard that this node leads. A Lead has several parts, each with
// its own task, state and goroutines. feeds sends nodes the queue entries of the sessions
// whose connections they have. outboxes sends QoS 2 messages to other shards and to processes.
// dispatcher finds the targets of due messages, such as Wills. announcer tells subscribers which
// clients have come and gone. replayer sends new
// subscriptions their retained messages. reliever takes messages from disconnected members of
// Shared Subscriptions and gives them to others. clockKeeper keeps the shard's clock.
// ownership tells which connection has a session. reader answers requests for pages of the
// state. fencer copies the directory's fences into the shard. budgeter borrows room for queues
// from other shards. forecaster and lossLog warn that a queue will be full, and that it is.
//
// A lead has no state that its successor would miss: everything that matters is in the shard's
// state. For a moment there may be two leads of one shard. Proposals of the deposed one fail.
// What it sends is checked by term (feeds), or it has to confirm its leadership first
// (reader).
//
// Registers reads the retained messages of all shards from their leaders.
//
// # Locks
//
// Each part has its own lock. The lock of a nodeFeed may be taken while that of feeds is held,
// and the replica may be read while the lock of a nodeFeed is held.
package leader
