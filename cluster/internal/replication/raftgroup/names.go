package raftgroup

import (
	"strings"

	"github.com/hashicorp/raft"
)

// NodeOf returns the node of a server "node/disk".
func NodeOf(server string) string {
	node, _, _ := strings.Cut(server, "/")
	return node
}

// Voters returns a configuration in which all members vote. ServerID and ServerAddress are
// both "node/disk", so a node with another disk is another server.
func Voters(members []string) []raft.Server {
	if len(members) == 0 {
		return nil
	}
	list := make([]raft.Server, len(members))
	for i, m := range members {
		list[i] = raft.Server{ID: raft.ServerID(m), Address: raft.ServerAddress(m)}
	}
	return list
}
