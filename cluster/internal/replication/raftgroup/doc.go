// Package raftgroup runs this node's replicas of raft groups: the directory and the shards. It joins hashicorp/raft
// with a state machine (package directory or shard), the files of package storage and the transport of package raftnet.
// Other packages propose changes and read the state through it.
//
// # What it owns
//
// A Replica owns one replica of one group: its raft instance, the state machine behind a lock,
// the queue of proposals, the checkpoints in its state file, and the work that runs only while
// this node leads the group. Group gives typed access to the machine. Replicas is the set of a
// node's replicas.
//
// # The write path
//
// Propose, ProposeBatch and Commit are the only ways to change a group's state. A batcher puts
// waiting proposals into one log entry, raft writes the entry to the disks of a quorum, and
// each replica applies it. The leader's disk is always among them: see logStore. Only then are
// the proposals answered, in their order. An error means that the outcome is unknown.
//
// # Locks
//
// Replica.mu guards the machine and everything in it. The goroutine that applies entries holds
// it for writing while it applies, and passes on effects (Machine.Publish) after it has
// released it. Nobody may propose, call another node or write to a disk while holding it.
// Replica.instanceMu guards the change of raft instances and is never taken while mu is held.
//
// # Goroutines
//
// All belong to the replica's task.Set, and Close waits for them: two of the batcher, one that watches the leadership
// of the present raft instance, one that waits for its first election, one that repairs the files of long queues and
// histories (parts), one that scrubs them, one for each request about them, and those that run only while this node
// leads the group.
package raftgroup
