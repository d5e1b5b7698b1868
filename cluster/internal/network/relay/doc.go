// Package relay works around partial network partitions. If nodes A and B cannot reach each other but both reach C, it
// tunnels their connections through C. So the rest of the program sees only complete partitions, which leases and raft
// handle. DESIGN.md has the reasons.
//
// # What it owns
//
// A Router knows the way, or network path, to each other node: direct, or through a neighbour, which is a node that it
// reaches directly. It probes the direct link all the time, on a connection that is never relayed. While that does not
// answer, it asks its neighbours to pass a probe on. They do so along their own ways, so a way may have several hops. A
// probe or tunnel names the nodes that it has passed, and never returns to one of them. A link that loses only large
// packets is narrow, and is bypassed in the same way.
//
// A relayed connection is a stream of bytes below TLS and gRPC. The nodes at its ends check each
// other's certificates as on a direct one. When a way changes, the connections on the former way
// are closed, and their users dial again as after any break.
//
// # Locks and goroutines
//
// Router.mu guards the table of peers. It is not held during a call, a dial or a callback. Run has
// two goroutines for each peer, and those of its probes. A tunnel has two goroutines at each
// node, which end when either side closes it.
package relay
