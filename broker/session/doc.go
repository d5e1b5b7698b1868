// Package session has the state of a session's QoS 1 and 2 exchanges, as its connection needs it (MQTT 5 §4.3, §4.4,
// §4.6, §4.9). It also declares Link and Sink (link.go), through which a connection in package broker and its stored
// session in package cluster call each other. Both import this package, and neither imports the other.
//
// Outbound is the state of messages to the client: the queue, the window of the client's
// Receive Maximum, the exchanges of QoS 1 and 2, DUP, and resending on a new connection.
// Inbound is the state of messages from the client: the server's Receive Maximum and the
// Packet Identifiers of QoS 2. AckOrder sorts answers that become ready in any order into the
// order of the packets that they answer.
//
// All three are pure: no clock, no I/O, no locks, no goroutines. Each belongs to one
// connection. The next connection begins with new ones, because the standard lets quotas and
// resending start again with each connection. State that outlives a connection comes back
// through Outbound.Deliver and the shard's answers. They are not safe for concurrent use.
package session
