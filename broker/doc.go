// Package broker is the MQTT server of one node. It accepts connections, handles their packets, and delivers messages
// to the clients of this node. What must survive the node, such as persistent sessions and retained messages, is behind
// the interface Cluster. Package server of cmd/shoal creates the Broker, and attaches a cluster.Node to it.
//
// The code has its own names for the two kinds of session. A durable session is a persistent one: it outlives its
// connection, and the cluster stores it. A transient session is a clean one: it ends with its connection, and is only
// in this node's memory.
//
// # Two types
//
// A Broker owns the listeners, the connections, and the state that they share. A conn is the
// connection of one client. Each is one type, whose methods lie in one file for each job:
//
//	accepting   listener.go, descriptors.go
//	connecting  handshake.go, connect.go, enhanced_auth.go, open.go, resume.go, will.go, tenant.go
//	reading     receive.go, order.go, pending.go, ratelimit.go, topic_service.go
//	publishing  publish.go, publish_ack.go
//	subscribing subscribe.go, retained_send.go (retained messages), share*.go (Shared Subscriptions), history.go
//	delivering  deliver.go, turn.go, queue_hold*.go
//	overload    backlog.go, burst.go, slowdown.go, waiting.go, waits.go, memory.go
//	closing     close.go, deadlines.go, revoke.go, gate.go, move.go
//	observing   metrics.go, events.go, explain.go
//
// A conn has the socket, the phase, the login and the packets from the client. Its delivery.Sender decides which
// messages it sends: conn.turn gives the Sender what it has to know, and conn.unlock does what it has decided. The parts
// of a conn, such as incoming, pendingPackets and the Sender, hold state and do not refer to the conn. Most are
// allocated on first use, so that an idle connection is one small object. A connectRequest or
// subscribeRequest holds a packet until it is answered, and is passed to the methods that handle it.
//
// # The way of a CONNECT
//
//	transport.Conn → conn.Receive → handleConnect → checkConnect
//	→ authenticate → authorizeConnect → admit → openSession → Cluster.Open
//	→ openDone → startServing: CONNACK
//
// With an Authentication Method, an exchange of AUTH packets replaces authenticate. If the listener
// has no Authenticator and no Authorizer, admit follows checkConnect at once.
//
// # The way of a PUBLISH
//
//	transport.Conn → conn.Receive → handlePublish
//	QoS 0:    → publishQoS0 → Cluster.PublishQoS0
//	QoS 1, 2: → publishWithAck → Link.Pass, Link.Publish or Link.Received
//	          → publishDone or Answered → sendReadyAcks: PUBACK or PUBREC
//
// PUBACK and PUBREC leave in the order in which the messages arrived, and only after the Link has
// reported success or a refusal. If Link.Pass finishes a message at once and no earlier one waits,
// sendBatchedAcks writes its acknowledgement, together with the others of the same read.
//
// Transient sessions get their messages from Broker.Deliver, which finds them with package
// subscriptions. Durable sessions get theirs from conn.Deliver, which the Link calls.
//
// # Locks
//
// A connection has one lock, that of its transport.Conn. So an acknowledgement, the state that it
// changes, and its place in the output change in one step. Only conn.unlock releases the lock.
//
// No two connections are ever locked together, nor a connection and subscriptions.Index. A holder of either lock may
// take the locks of the timer wheel, of Broker, and those inside transport and memory. A holder of one of these takes
// no other lock. No lock is held while reading, writing, or calling the Cluster, a Link or an Authenticator. So done
// functions and methods of session.Sink may be called from any goroutine, even before the call that they answer has
// returned. Package lockorder has the order of all locks, and tests with the race detector check it.
//
// # Goroutines
//
// Broker owns all goroutines. While it is open it runs sweep (deadlines), memory.Watch.Run,
// slowdowns.run (flow control), gateRetries.run, sys.Tree.Run (the topics below $SYS) and those of transport.Hub.
// A transient session's subscription to a history has one, too. transport.Conn counts the goroutines of each connection. Close returns when all have ended.
package broker
