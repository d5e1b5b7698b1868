// Package transport reads and writes the sockets of clients, so that an idle connection costs no goroutine and no
// buffer. The broker and package mqttclient use it. It knows nothing of MQTT: the User of a Conn decides where a packet
// ends, what it means, and what to answer.
//
// # Reading
//
// On Linux a plain connection over TCP or a Unix socket is a descriptor in an epoll set
// (socket_linux.go). It has no goroutine and no buffer unless there is something to read. The
// poller's goroutine itself reads and handles the first 2 KiB: most clients send a packet now and
// then, and to wake another goroutine for it would cost more than to handle it. If there is more,
// another goroutine goes on, and reads alone until nothing is left. So a User must handle packets
// without waiting for anything. If many sockets can be read, more goroutines take part.
//
// After its handshake, a connection with TLS or WebSocket is such a descriptor too: it is parked
// (layered.go). Its layers decode what has arrived, and continue when more comes. They may hold
// input of which epoll knows nothing, so they are read until they have asked an empty socket for
// more. They write to a pooled buffer, because crypto/tls cannot continue a write that has failed.
//
// Other connections (pipes, TLS that cannot be parked, other systems: stream.go) have a goroutine
// that waits in Read, and another that waits in Write while there is something to write.
//
// # Writing
//
// A packet is not written at once. It is appended to the output of its Conn, and the Conn is
// put on the list of its Hub (flusher.go). When a reader has handled everything that one read
// returned, it writes the output of all connections on the list, with one write for each. So
// all messages of one read share the costs of wake-ups and system calls.
//
// A large payload is not copied into the output, which only refers to it (AppendPayload). So it
// is in memory once, however many clients are slow to read it.
//
// # Short tasks
//
// Answers to CONNECT and SUBSCRIBE come for many connections at once. They wait in one queue
// (tasks.go), so that they do not keep all processors from delivering messages.
//
// # Ownership
//
// Each Conn has one lock, which its User shares, so that an acknowledgement gets its place in
// the output in the same step. No two of these locks are ever held together, and none is held
// while reading or writing. The locks of flusher, taskQueue and poller may be taken while holding it.
// A parked connection has a second lock for its layers, which is never held together with these.
package transport
