// Package raftnet is the network transport of hashicorp/raft. Each raft group of a node has a raft.Transport, and all
// of them share gRPC connections to one port of each other node, with mutual TLS. Package raftgroup uses the
// transports, and the other calls between nodes use the same Pool of connections.
//
// # What it owns
//
//   - Pool: the gRPC connections to other nodes, one for each (node, Class). Each dial
//     looks up and resolves the addresses again; no IP is kept.
//   - Codec: the gRPC codec that passes encoded bytes unchanged.
//   - Mux: the gRPC service that receives for all groups of this node, and the list of open
//     groups. Its parts are identity (who this server is to its peers, which streams it
//     refuses, and when it is silent), ends (where the disks of servers end) and elections
//     (who leads the groups).
//   - Transport: one group's raft.Transport, with pre-vote and pipelining. Its parts are
//     streams (requests to peers), receiver (requests of peers), role (follower, candidate or
//     leader) and confirmations (what the answers of peers prove).
//
// # Addresses
//
// A raft server's ID and its address are both "node/disk", where disk is the id of the node's data directory. The node
// part is looked up at each dial. There may be several addresses; some are only hints, and some may belong to another
// node by now. So each call names its intended node. Another node refuses the call, and the next address is tried. The
// receiver checks the disk part: the first frame of every stream names cluster, target, sender and group, and a node
// with another disk or of another cluster refuses the stream. So a wiped disk is never taken for the server that once
// voted under the same node name.
//
// Disks that were restored from copies are refused too: see Boots, Ends and lineages.go.
//
// # Streams
//
// A request and its answer travel on a stream of one group, one at a time; concurrent calls
// take different streams (an idle one is reused). A pipeline has its own stream, and so has
// a snapshot. A receiver that is slow in one group therefore holds up only that group's
// streams: gRPC returns connection credit when bytes arrive, whether or not a stream reads
// them. A stream has at most pipelineDepth unanswered requests, so only a single huge entry
// can exhaust its window.
//
// Heartbeats, votes, pre-votes, TimeoutNow and leases use the Control connection,
// entries, snapshots and parts the Append connection, and the callers' own services
// the Data connection: a full window of one never delays another. Any of the three may pass through
// other nodes (PoolConfig.Route). The connections of probes never do.
//
// # The heartbeat fast path
//
// raft answers heartbeats on the transport's goroutine, at the same time as its main loop
// runs, although both may set the term. Two goroutines setting the term can move it
// backwards, and a server whose term went back could acknowledge entries of a leader after
// it has voted for the next one. So a heartbeat takes the fast path only when it cannot
// change anything: raft's main loop has already answered a request of the same term, and
// this server has not become a candidate since. The first heartbeat of a term goes through
// the main loop.
//
// # Leaders that end
//
// When a leader's process has ended, its followers find its port closed. They start
// elections at once, one after the other, instead of waiting for raft's timeout: see
// leaderexit.go.
//
// # Confirmation of leadership
//
// raft.VerifyLeader counts any answer, even one to a heartbeat that was sent long before
// VerifyLeader was called and was delayed by the network or a frozen process. The transport
// therefore remembers, for each peer and term, when the latest answered request was *sent*.
// Confirm waits until a quorum of voters has answered, in this term, requests that were
// sent after a given time, usually that of the call.
//
// Why that suffices: a peer that answers with the request's term had no higher term at some
// moment after the request was sent. A leader of a higher term needs votes of a quorum, and
// each voter raises its term before it votes. The two quorums share a server, which can
// have raised its term only after the call. So at the time of the call no later leader
// existed, and everything that was committed before is in this leader's log once the first
// entry of its term is applied. Times are from the boot-time clock, which also advances
// while the machine is suspended. They are only compared on the same machine.
//
// # Locks and goroutines
//
// Pool, Mux and the parts above that change have a lock each. None is taken while another is
// held, and none is held during a dial, a send or a callback, with one exception: ends reads
// the log while a leader settles.
//
// Calls run on the caller's goroutine. A pipeline has one goroutine that reads answers; it
// ends with Close. Incoming streams run on gRPC's goroutines and end with their connection or
// the server. Transport.Close cancels the requests that it has sent and fails those that it
// is serving.
package raftnet
