// Package sys publishes the topics below $SYS, through which monitoring programs read a broker's statistics.
// $SYS/broker/… has Mosquitto's names with the figures of the whole cluster, and $SYS/brokers/{node}/… has the same
// names for each node. docs/reference/monitoring.md#the-topics-below-sys lists them.
//
// # Why these messages are not retained messages
//
// To a subscriber they look like retained messages: it gets the present values when it subscribes, and then what
// changes. But the values change all the time and are worth nothing after a crash. As a retained message, each of some
// hundred topics would cost a commit on three disks every ten seconds. So nothing here is stored, neither in a raft log
// nor on a disk:
//
//   - Present values. The node of the subscriber asks all nodes for their figures, and sends the
//     values with RETAIN 1 right after SUBACK. Nothing comes between the two, so UNSUBSCRIBE and
//     later subscriptions keep their order. Clients that subscribe at the same time share one
//     survey.
//   - Changes. In each interval one node, the leader of the directory, asks all nodes and
//     publishes what has changed, with QoS 0, like a message of any client. So the changes find
//     transient and durable sessions on all nodes, and Shared Subscriptions give each to one
//     member. A durable session that is away gets none, as with every message of QoS 0.
//
// The two ways are not ordered: a value from the first may be older than one from the second that
// arrived before it. Messages of QoS 0 may also be lost. So once in republishInterval all values are
// published again, even those that have not changed.
//
// # How nodes know each other's figures
//
// They ask when they need them, with the call that shows operators the state of all nodes (cluster.Node.Overview). It
// asks all nodes at the same time and waits for two seconds at most. With nine nodes that is eight small calls in ten
// seconds, and none at all while nobody subscribes to $SYS. Gossip would carry the figures all the time, to every node,
// and has room for 512 bytes of each. A separate call would only duplicate Overview.
//
// # What it costs while nobody subscribes
//
// In each interval, a node reads ten counters for its load averages, which need a past, and the
// leader of the directory looks up whether there is a route below $SYS: some microseconds in ten
// seconds. Publishing and delivering to others costs nothing more than without this package.
//
// The tree and the averages are pure. Tree.Run is the only goroutine; Broker owns it.
package sys
