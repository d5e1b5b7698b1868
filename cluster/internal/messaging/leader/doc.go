// Package leader does the work of a shard's leader that the state machine (package shard) cannot do, because it needs a
// clock or the network. For example, it sends queued messages to the nodes where their subscribers are connected, and
// publishes Wills that are due.
//
// DESIGN.md says why the package is as it is.
//
// # What it owns
//
// Leads has a Lead for each shard that this node leads. A Lead lasts for one raft term. After the
// shard's Machine has applied entries, it passes their shard.Effects to Lead.handleEffects, which
// only marks what has changed and wakes the goroutines that act on it. These read the shard's state
// and propose commands.
//
// The parts of a Lead have their own state. They depend on ledShard, and know neither the Lead nor
// each other:
//
//   - feeds sends each node the queue entries of the sessions whose clients are connected there.
//   - outboxes sends QoS 2 messages and Wills on to other shards and to processes.
//   - dispatcher finds the targets of due messages, such as Wills.
//   - announcer tells subscribers which clients have connected and disconnected.
//   - retainedSender sends retained messages to new subscriptions.
//   - historyReaders fills the queues of sessions that subscribe to a history.
//   - reliever moves the backlog of a member of a Shared Subscription to other members.
//   - ownership tells new connections when the former owners of their sessions have ended.
//
// The Lead itself does what needs several parts, or no state of its own. It answers reads (inventory.go, retained.go,
// settle.go, history_page.go), tells the shard which processes the directory has declared dead (fences), keeps the
// shard's clock and limits, proposes the quotas and evictions of package capacity, and warns of queues that fill up.
//
// A lead has no state that its successor would miss: everything that matters is in the shard's state. For a moment
// there may be two leads of one shard. Proposals of the deposed one fail, nodes check the term of the queue entries
// that it sends them, and it confirms its leadership before it answers a read.
//
// Registers works on any node. It reads the retained messages of all shards from their leaders; a register holds the
// retained message of one topic.
//
// # Locks
//
// Each part has its own lock. The lock of a nodeFeed may be taken while that of feeds is held,
// and the replica may be read while the lock of a nodeFeed is held. dispatcher and outboxes share
// dispatchMu, which guards no memory.
package leader
