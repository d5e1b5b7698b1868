// Package peers makes gRPC calls to other nodes: to one by its name, or to whichever node leads a raft group. It finds
// the leader, so that its callers need not follow elections.
//
// # What it owns
//
// Peers has the connections to other nodes. For groups without a replica on this node, or with one that is behind, it
// guesses which node leads. It drops a guess when that node is silent, gone or not the leader. AskLeader asks one
// question. Search and DialLeader find the leader for a stream, again each time the stream breaks. Clocks compares the
// wall clocks of nodes. Peers also has the node's batching.Cycle, which decides when the requests of many
// connecting clients go out together. All packages that send such requests share it.
//
// The answer may come from a leader that was deposed without knowing it. If that matters, the
// leader has to confirm its leadership before it answers.
package peers
