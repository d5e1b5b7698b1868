// Package connector runs the connectors of a node. A connector exports messages to another system, such as PostgreSQL,
// Kafka, an HTTP server or another MQTT broker. It is a subscriber inside the cluster, with a persistent session, so
// messages wait in its queue while that system is away. DESIGN.md has the reasons, and docs/connectors.md what users
// see.
//
// A [Manager] has a job for each [Definition] in the node's configuration. The job waits until this node
// leads the shard of the connector's session, opens that [Session], and passes it to the connector's
// [Kind]. [Writing] is the Kind for all systems that implement package target.
//
// The operator's methods of Manager work on any node. They change the replicated state, and ask the other
// nodes for what only those know.
//
// # Locks
//
// The lock of a job may be taken while that of the Manager is held. No other lock is taken while the lock
// of a job or an inbox is held.
package connector
