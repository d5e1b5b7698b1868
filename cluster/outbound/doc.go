// Package outbound has the streams of a process: everything that it sends to groups and other
// processes, and what they send back to its connections.
//
// # What it owns
//
// Streams belongs to one process and ends with it. A source numbers the commands for one group
// and sends them, in order, to the group's leader until they are answered: its backlog has the
// commands without a number, its flights those that are numbered. A forwarder sends messages to
// the transient subscribers of another process in the same way. A feedClient fetches queue
// entries for the durable sessions that are connected to this node. ownRoutes tells the
// directory where this process's transient subscribers are. A redispatcher finds another member
// of a Shared Subscription for messages that a member has not finished or may not receive.
//
// # What always holds
//
// Numbers have no gaps and begin at 1 with each process, so a target notices repeats and gaps.
// A command that has a number may have been applied, so it is sent again until it is answered.
// Messages without a number are QoS 0: their queues are bounded, and lost messages are
// counted.
//
// # Locks and goroutines
//
// Each stream has one goroutine, driven by sender.Run; a feed sends its requests on another one. A stream
// also has a lock for its queues, which is not held while anything is sent or answered.
package outbound
