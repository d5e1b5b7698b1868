// Package fencing speeds up a failover: it tells the cluster at once that the process of a node was killed. The cluster
// then fences that process, which means that it accepts nothing more from it, and serves its clients elsewhere.
//
// # Why
//
// A node that says nothing may still be alive and publish. The other nodes wait until its lease
// has run out, two seconds by default, before they accept the publishes of its former clients from
// elsewhere. But the kernel of the node's machine knows at once that the process has ended.
//
// So an Agent, a second process on the same machine, keeps a connection to the node's Socket,
// which is a Unix socket. The node never closes this connection while it runs, and no network
// can interrupt it. When the connection ends, the process has ended. The Agent then tells the
// directory's leader, which fences the process: the same that a node asks for when it stops in
// order.
//
// A boot is the number of one run of a node. A node tells its Agent only a boot that the directory has accepted from
// its own process. A copy of a node has the original's name and may have its boot, so the end of a refused copy must
// not be reported.
//
// An agent is a child of the node (cmd/shoal/internal/system/agent), or connects to a path, as a container's sidecar does.
//
// # What it owns
//
// A Socket owns its connections and a goroutine for each. An Agent has no state but what the
// node last told it: who it is, and how the other nodes can be reached.
package fencing
