package shard

import (
	"github.com/shoalmq/shoal/cluster/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Types that have moved to package statefile.
type (
	// Deprecated: Use [statefile.Checkpoint].
	Checkpoint = statefile.Checkpoint
	// Deprecated: Use [statefile.Rows].
	Rows = statefile.Rows
)

// Former returns the former owners of the session, and whether conn owns it.
//
// Deprecated: Read OpenAnswer.Former in the answer to the Open command.
func (m *machine) Former(client string, conn uint64) (former []*shoalpb.Owner, owner bool) {
	s := m.sessions.owned(client, conn)
	if s == nil {
		return nil, false
	}
	return s.formerOwners(), true
}
