// Package agent runs a fencing agent as a child process of a node. The agent notices at once when the node's process
// dies, and tells the cluster, which then need not wait for a timeout. Package fencing has the protocol.
//
// The node and its agent share a socket pair. The agent takes the end of that connection for the node's death, so
// the node closes its own end only after the agent has ended. No other process inherits that end.
//
// The agent opens nothing else while the node runs. It has another name than the node and a process group of its own,
// and ignores the signals that scripts and service managers send to a node. It ends when the node has ended and
// the cluster knows, or after a few seconds if no majority answers.
//
// The node's end of a connection owns the child process. The package has no goroutine.
package agent
