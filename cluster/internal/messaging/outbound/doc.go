// Package outbound carries a node's commands to the leaders of raft groups, and its messages to other nodes. It repeats
// them until they are answered, also across a change of leader. It also fetches the queued messages of the persistent
// sessions whose clients are connected here; such a stream is called a feed. Package link is its caller.
//
// A process is one run of a node. It is fenced when the cluster has declared it dead, and may come back if it was only
// cut off.
//
// # What it owns
//
// Streams belongs to one process and ends with it. It has these parts:
//
//	source         one for each group: numbers commands and sends them to the leader until they are answered.
//	               Its backlog has those without a number, and inflight those with one.
//	forwarder      one for each other process: does the same with messages for transient subscribers
//	feedClient     one for each shard: fetches queue entries for the durable sessions that are connected here
//	ownRoutes      tells the directory which Topic Filters have transient subscribers here
//	redispatcher   queues messages of Shared Subscriptions that need another member
//	underway       lets new subscriptions wait for retained publishes
//
// A part gets what it needs from its constructor. Work that needs several parts is a method of Streams.
//
// # What always holds
//
// Numbers have no gaps and begin at 1 with each process, so a target notices repeats and gaps. They go on when
// the process comes back from a fence (suspend.go).
// A command that has a number may have been applied, so it is sent again until it is answered.
//
// A volatile message has QoS 0, or goes only to QoS 0 subscriptions. It has no number and is sent at most
// once, by a forwarder or a feed. The queues of volatile messages are bounded, and losses are counted.
//
// # Locks and goroutines
//
// Each source, forwarder and feed has one goroutine, in which streamloop.Run calls the methods of
// streamloop.Stream; a feed sends its requests on a second one. Other goroutines only add to a stream's
// queues, under the stream's lock. That lock is not held while anything is sent or answered. Each type
// groups its fields by owner.
package outbound
