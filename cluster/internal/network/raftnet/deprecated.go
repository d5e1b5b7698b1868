package raftnet

import (
	"time"

	"github.com/hashicorp/raft"
)

// Confirmed returns the latest time, on the clock of Now, at which a quorum of voters is known to
// have followed this server in term; 0 if there is none.
//
// Deprecated: Use Confirm, which waits for the answers.
func (t *Transport) Confirmed(term uint64, voters []raft.ServerAddress, self raft.ServerAddress) time.Duration {
	t.confirmations.mu.Lock()
	defer t.confirmations.mu.Unlock()
	return t.confirmedAt(term, voters, self)
}
