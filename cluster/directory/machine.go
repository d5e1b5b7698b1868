package directory

import "github.com/shoalmq/shoal/cluster/stream"

// Group is the directory's group number; shards are numbered from 1.
const Group = 0

// life is the life number of the directory's group in streams. It is always 1, because a recovery
// makes a new cluster.
const life = 1

// Machine is one replica's copy of the directory. The package comment says what it contains
// and which methods may run at the same time.
//
// Machine itself applies entries, and saves and restores the state. The state belongs to
// the parts that Machine embeds. Each part's comment says what it owns. They are listed
// from the lowest to the highest: a part uses those above it in the list, and none below.
// Each part exports the methods by which nodes read its state.
type Machine struct {
	applied     uint64
	*routes     // which targets have subscribers for a Topic Filter
	*streams    // the route changes that targets have sent; fences
	*membership // the cluster's id and version; nodes and their processes
	*placements // the shard of each key; the servers of each shard
	*transfers  // transfers of slots between shards
	*bans       // whom operators have banned
	// sweepPage and checkpointPage are the constants of limits.go, or less in tests.
	sweepPage      int
	checkpointPage int
}

// New returns the directory of a cluster that has not been created yet.
func New() *Machine {
	m := &Machine{routes: newRoutes(), bans: &bans{}, sweepPage: sweepPage, checkpointPage: checkpointPage}
	m.streams = &streams{in: stream.NewIn(Group, life), routes: m.routes}
	m.membership = &membership{nodes: map[string]*Node{}, streams: m.streams}
	m.placements = &placements{membership: m.membership}
	m.transfers = &transfers{placements: m.placements, streams: m.streams}
	return m
}

// Applied returns the index of the last entry applied.
func (m *Machine) Applied() uint64 { return m.applied }
