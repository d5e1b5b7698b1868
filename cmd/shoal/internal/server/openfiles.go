package server

import (
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// A node keeps file descriptors in reserve for everything but clients, so that clients are
// refused before anything else fails. These are the parts of the reserve.
const (
	// baseFiles covers the cluster ports, the store's lock and log, the pollers, gossip, and
	// what is open briefly: reloaded files, a backup, DNS, the audit log, traces.
	baseFiles = 24
	// listenerFiles covers a listener's socket, and connections that it has accepted but not counted yet.
	listenerFiles = 3
	// groupFiles covers the state file of a raft group, and a copy of it for a snapshot or a compaction.
	groupFiles = 2
	// nodeFiles covers the eight connections with another node, each with a second descriptor (package sockets).
	// It is counted for this node too, as room for a node that joins, or that returns before its old
	// connections have ended.
	nodeFiles = 16
	// backEndFiles is how many requests package auth sends to an HTTP back end at a time.
	backEndFiles = 64
)

// fileNeeds is what the reserve of a node depends on.
type fileNeeds struct {
	inherited           int // open before the node began to open any
	listeners, backEnds int
	nodes, shards       int
}

func newFileNeeds(c *config.Config, inherited int) fileNeeds {
	n := fileNeeds{inherited: inherited, listeners: len(c.AllListeners), nodes: c.BootstrapExpect, shards: c.Shards}
	for _, a := range c.Authentication {
		if a.HTTP != nil {
			n.backEnds++
		}
	}
	return n
}

// fileBudget says how many descriptors each kind of connection may take. The zero value sets no
// limits.
type fileBudget struct {
	admission.FileBudget
	http int
	// deficit is how many descriptors the reserve lacks, because clients get an eighth of all in any case.
	deficit int
}

// divide divides the limit of open files, which is 0 if it is unknown.
func (n fileNeeds) divide(limit int) (b fileBudget) {
	if limit == 0 {
		return b
	}
	b.Limit, b.Extra, b.http = limit, min(max(limit/32, 4), 256), min(max(limit/10, 8), 1024)
	rest := limit - b.Extra - b.http - n.inherited - baseFiles - n.listeners*listenerFiles - (n.shards+1)*groupFiles - max(n.nodes, 1)*nodeFiles
	rest = max(rest-n.backEnds*backEndFiles, rest/(1+n.backEnds)) // a client causes one request at a time
	b.Clients = max(rest, limit/8, 1)
	b.deficit = b.Clients - rest
	return b
}
