// Package broker is the MQTT side of one node. It handles CONNECT, PUBLISH and SUBSCRIBE, and
// delivers messages to the clients of this node. State that must survive the node is behind
// the interface Cluster.
//
// # A client and its parts
//
// A client consists of several types, one for each task. Each type owns its state; its doc
// comment says who may use it and when. A type uses only types further down in this list:
//
//	client          handles what the client sends; ends it
//	connect         a CONNECT that is being decided, until CONNACK
//	authentication  the exchange of AUTH packets
//	subscribe       a SUBSCRIBE until its SUBACK
//	publisher       messages from the client, and their acknowledgements
//	subscriber      messages to the client: deliveries, window, retained messages
//	flow            when the next packet may be handled; how long the client has to wait
//	conn            the phase, packets to the client, deadlines, the end
//	accepted        the result of CONNECT; immutable
//	transport.Conn  bytes in and out, goroutines, the lock
//
// A client has one lock, that of its transport.Conn. So an acknowledgement, the state that it
// changes, and its place in the output change in one step. State that only one goroutine uses
// at a time needs no lock: a connect belongs to the goroutine that decides about it, Topic
// Aliases belong to the one that handles packets.
//
// # A CONNECT walks one way
//
//	transport.Conn.read → client.Receive → handleConnect → connect.check
//	→ connect.admit → decide → admitted → enter → open → Cluster.Open
//	→ connect.opened → serve: CONNACK
//
// With an Authentication Method, authentication.step and AUTH packets replace decide.
//
// # A PUBLISH walks one way
//
//	transport.Conn.read → client.Receive → handle → publisher.handlePublish → publish → route
//	→ Link.Publish, or Received for QoS 2 of a durable session; Cluster.PublishQoS0 for QoS 0
//
// and its answer comes back one way:
//
//	done of the Link → publisher.published → sendAnswers: PUBACK or PUBREC
//
// Only sendAnswers writes PUBACK and PUBREC: in the order in which the messages arrived, and
// only after the Cluster has reported that the message is committed.
//
// Transient sessions get their messages from Broker.Deliver, which finds them with package
// subscriptions. Durable sessions get theirs through session.Sink. Both ways end in a
// subscriber.
//
// # Locks
//
// No two connections are ever locked together, nor a connection and subscriptions.Index. A
// holder of either lock may take the locks of package wheel, of Broker, and those inside
// transport and memory. A holder of one of these takes no other lock. No lock is held while
// reading, writing, or calling the Cluster, a Link or an Authenticator. So done functions and
// methods of Sink may be called from any goroutine, even before the call that they answer has
// returned. Package lockorder has the order of all locks, and tests with the race detector
// check it.
//
// # Goroutines
//
// Broker owns all goroutines. While it is open it runs the sweeper (deadlines), the memory
// watcher, slowdowns.run (flow control), sys.Tree.Run (the topics below $SYS) and those of transport.Hub. transport.Conn counts
// the goroutines of each connection. Close returns when all have ended.
package broker
