// Package topics shows which topics are in use in the cluster, and what is published to them.
//
// Each node has a Tap, which counts the messages that are published there and keeps the last one of
// each topic. The node that serves a request has a Tree, which fetches the changes of all taps once
// a second and adds the topics of retained messages. Payloads leave a node only for the topics that
// somebody looks at.
//
// # Cost
//
// Both start with the first request, and free all their memory IdleTime after the last one. Until
// then a publisher pays one atomic load. While a Tap runs, a publisher updates one entry under a lock
// that is never held during I/O or for more than scanBatch entries. It never waits for a reader. Above
// maxCountedPerSecond messages, the Tap counts a random sample, and the answers say so.
//
// # Memory
//
// The size given to NewTap bounds its entries, and again their last messages. Topics that do not fit are
// left out, and the answers say so. The histories of topics add at most maxFollowed times
// maxHistoryBytes. The size given to NewTree bounds the Tree.
//
// # Locks
//
// Tap.mu is taken before stripe.mu. Publishers take only stripe.mu. Tree.mu and index.mu are never
// held together, or while a node is asked.
package topics
