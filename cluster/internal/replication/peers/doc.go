// Package peers calls other nodes: one by its name, or the leader of a group.
//
// # What it owns
//
// Peers has the connections to other nodes. For groups without a replica on this node, or with one
// that is behind, it guesses which node leads. It drops a guess when that node is silent, gone or
// not the leader. AskLeader asks one question. Search and DialLeader find the leader for a stream,
// again each time the stream breaks. Clocks compares the wall clocks of nodes. Peers also has the
// node's batching.Cycle, because all that send requests for new clients take turns in it.
//
// The answer may come from a leader that was deposed without knowing it. If that matters, the
// leader has to confirm its leadership before it answers.
package peers
