package directory

import (
	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Group is the directory's group number; shards are numbered from 1.
const Group = 0

// life is the life number of the directory's group in streams. It is always 1, because a recovery
// makes a new cluster.
const life = 1

// Machine is one replica's copy of the directory. The package comment says what it contains
// and which methods may run at the same time.
//
// It only wraps a pointer, which keeps it comparable and its methods callable on a value.
type Machine struct{ *machine }

// machine is the state behind a Machine. Nodes, fences, placements and transfers change together,
// so they are one type, with one file of methods each. routes, bans and users stand alone and do not refer
// back to it. The owner's lock guards all fields.
type machine struct {
	applied uint64

	// The cluster and its nodes: nodes.go.

	clusterID string
	version   uint32
	nodes     nodeTable

	// Where keys and shards are: placement.go. No two replicas of a shard are on the same node,
	// and a new replica is on the present disk of a member.

	slots         []uint32    // the shard of each slot; nil before birth; only transfers change it
	initialShards uint32      // number of shards at birth
	placement     []Placement // element i is for shard i+1
	// replicas is what an operator has chosen; 0 means Replicas, and keeps the row readable for older builds.
	replicas uint32

	// Added shards and transfers of slots: transfer.go.

	// additions counts the AddShards.
	additions uint32
	// lastTransfer is the number of the last transfer. activeTransfer is the one that is under way, or
	// nil.
	lastTransfer   uint64
	activeTransfer *shoalpb.Transfer
	// retainedMoves: retained messages move with the slots. The first transfer decides it.
	retainedMoves bool

	// streams has the streams of route changes, and knows which processes are fenced: streams.go.
	streams *stream.In
	routes  *routes
	bans    bans
	users   *userTable

	// sweepPage and checkpointPage are the constants of limits.go, or less in tests.
	sweepPage      int
	checkpointPage int
	// rulesOf is the function of this name, or another in tests.
	rulesOf func(format uint32) rules
}

// New returns the directory of a cluster that has not been created yet.
func New() *Machine {
	return &Machine{&machine{
		nodes: nodeTable{}, streams: stream.NewIn(Group, life), routes: newRoutes(), users: newUserTable(),
		sweepPage: sweepPage, checkpointPage: checkpointPage, rulesOf: rulesOf,
	}}
}

// Applied returns the index of the last entry applied.
func (m *machine) Applied() uint64 { return m.applied }
