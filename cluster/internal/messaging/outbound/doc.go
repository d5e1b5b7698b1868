// Package outbound has the streams of a process: everything that it sends to groups and other
// processes, and what they send back to its connections.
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
