// Package gossip discovers the other nodes. It wraps hashicorp/memberlist, and keeps an address book. Each node
// announces its addresses, the id of its data directory (its disk), and the number of its present run (its boot).
// Package cluster starts it, and connections between nodes look up their addresses here.
//
// Correctness does not depend on gossip. It may show nodes that are gone, miss living
// nodes, and show a node twice. Leases decide which nodes are down, and raft configurations
// which are members. Anyone with the gossip key can claim anything about any node. So an
// address from gossip is only a hint, which is tried after the address where the node has
// proved its identity (see Book). If the directory knows a disk, its boot is taken from the
// directory.
//
// # Names
//
// The memberlist name of a process is "node@<random>". So a restarted node is a new member,
// and old messages about its former process cannot be mistaken for messages about the new
// one. If the directory knows a node, only one of its processes is shown, preferably the
// one that has proved its identity. For other nodes one process for each disk is shown,
// because only the operator knows which one is right.
//
// # Joining
//
// Join targets are resolved every few seconds, for ever, and joined if one of their
// addresses does not belong to a living member. So nodes find each other again by
// themselves: after one was alone, after a partition, and after their names got new
// addresses.
//
// # Other clusters
//
// A member of another cluster (both ids known and different) is logged once as an error. It
// is neither a member nor in the address book.
//
// # Goroutines and locks
//
// There are three goroutines: one joins other nodes, one broadcasts new metadata, and one
// delivers it to each member. They end with Close, which closes the connections that they
// wait on. memberlist has its own
// goroutines; its timers may still fire after Close. memberlist calls the event handlers
// while it holds its locks. So they only change the table under table.mu, log, and call
// OnChange.
package gossip
