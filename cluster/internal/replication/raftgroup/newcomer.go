package raftgroup

import (
	"slices"

	"github.com/hashicorp/raft"
)

// hashicorp/raft votes only for the voters of its own configuration, so that removed servers cannot depose a
// leader. But a server that was away during a move does not know the new voter. If the group needs
// both for a majority, it would have no leader, and nobody to tell that server.
//
// Raft's safety does not rest on that check (Ongaro's dissertation, section 4.1). So a candidate whose log is
// ahead passes for a voter: its configuration is the newer one. A removed server is behind, and stays refused.

// sponsor implements raftnet.Sponsor. A server's ID and its address are the same.
func (i *instance) sponsor(candidate raft.ServerID, lastTerm, lastIndex uint64) raft.ServerID {
	voters, err := i.voters()
	if err != nil || len(voters) == 0 || slices.Contains(voters, raft.ServerAddress(candidate)) || !i.cfg.endsBefore(logEnd(lastTerm, lastIndex)) {
		return candidate
	}
	return raft.ServerID(voters[0])
}
