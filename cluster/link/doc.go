// Package link is where the broker's calls enter the cluster. Each client connection gets a Link, which implements
// session.Link. It opens the client's session in its shard, takes the session over from an earlier connection, routes
// what the client publishes, and brings the client its queued messages. So the broker never needs to know which node
// leads a shard. DESIGN.md explains the protocols, and that of package order the paths of a message.
//
// # What it owns
//
// A node has one Links. Its Process stands for the present run of the node. It has a Link for each connection, an
// opening for each CONNECT that is not answered yet, and the streams of package outbound. If the cluster declares the
// process dead (fences it), for example during a network partition, all these pause until the process claims its
// sessions back. If the claim is refused they end, and the streams of the next process begin at number 1.
//
// # Files
//
//	Links     broker.go (calls of the MQTT side), operator.go, connector.go, and serve.go and inbox.go
//	          (calls of other nodes)
//	Process   process.go, pause.go, claim.go; its parts are in clients.go, admission.go, takeover_requests.go,
//	          await.go and resumer.go
//	opening   opening.go, takeover.go, bid.go
//	Link      link.go has its state, grouped by owner, and drain.go its end
//
// A message from the client passes these files of Link:
//
//	publish.go    accepts it, and queues it while it cannot be routed; hold.go does so after a takeover
//	rest.go       measures whether its client waits for answers, or can wait for a batch
//	route.go      finds its targets and puts it into their streams; qos0.go does so for QoS 0
//	order.go      gets its paths from package order, and checks the waits that this names
//	stops.go      keeps it away from the full queues in stop_table.go, and refused.go repeats it where a shard had no room
//	retain.go     sends a retained one to the shard that stores it
//	fanout.go     collects the answers of its targets
//	received.go   sends QoS 2 of a durable session through the outbox of the session's shard; receipts.go
//	              waits for PUBREC, and releases.go for PUBCOMP
//
// subscribe.go, resubscribe.go and deliver.go have the subscriptions and deliveries of a durable session.
//
// # What always holds
//
// Messages from one connection reach a shard in the order in which the connection sent them, or the
// connection ends. A command that has a number may have been applied, so it is sent until it is answered.
// A publish is settled when all its targets have answered or it has failed. A closed link has drained when
// all its publishes are settled. Only then may the next connection of the session publish.
//
// # Locks and goroutines
//
// A Link has no goroutine. It is called by its connection's reader, by the goroutines of the streams, by
// the process's resumer and by timers.
//
// Locks are taken in this order: clients, opening, takeoverRequests, Link, the parts of durableState, the
// streams; package broker/lockorder has the details. No lock is held while a done function is called.
package link
