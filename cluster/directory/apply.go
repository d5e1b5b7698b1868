package directory

import (
	"fmt"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Result is the outcome of one proposal.
type Result struct {
	// Batch is the answer to a batch; nil for all other proposals.
	Batch *shoalpb.BatchAnswer
	// Err says why a proposal was refused, in words for the operator; "" if it was
	// accepted. A refused proposal changes nothing.
	Err string
}

// Effects are the changes by Apply that other parts may wait for. Apply adds to them; the
// caller resets them.
type Effects struct {
	// Fences: the fence number rose; see FencesSince.
	Fences bool
	// Nodes: nodes, placement or version changed.
	Nodes bool
	// Routed are the sources whose RouteIndex has risen. A source may be listed several
	// times.
	Routed []Source
	// All: the whole state was replaced, so anything may have changed.
	All bool
}

// Reset empties e and keeps its memory.
func (e *Effects) Reset() { *e = Effects{Routed: e.Routed[:0]} }

// Apply applies the entry at index and returns one result per proposal. It ignores an index
// that is not above Applied. After an error the state is unchanged and the node must stop:
// a committed entry must not be skipped or applied in part. eff may be nil. The entry's
// clock only ends bans. Strings of e may be kept.
func (m *machine) Apply(index uint64, e *shoalpb.Entry, eff *Effects) ([]Result, error) {
	if index <= m.applied {
		return nil, nil
	}
	if err := Check(e); err != nil {
		return nil, err
	}
	if eff == nil {
		eff = &Effects{}
	}
	m.bans.advanceClock(e, m.rulesOf(e.Format).BansEndByClock)
	results := make([]Result, len(e.Proposals))
	for i, p := range e.Proposals {
		results[i] = proposalKinds.Apply(p)(m, p, eff)
	}
	m.routes.sweep(m.sweepPage)
	m.applied = index
	return results, nil
}

// The proposals below change several parts of the state. Each returns the reason of a
// refusal, or "".

// applyBirth creates the cluster.
func (m *machine) applyBirth(b *shoalpb.Birth, eff *Effects) string {
	if m.clusterID != "" {
		return "the cluster exists already: " + m.clusterID
	}
	if b.ClusterId == "" || b.Shards == 0 || b.Shards > MaxShards || len(b.Members) == 0 || b.Version == 0 {
		return "a new cluster needs an id, a version, members and 1 to 1024 shards"
	}
	if err := CheckReplicas(int(b.Replicas)); err != nil && b.Replicas != 0 {
		return err.Error()
	}
	for i, member := range b.Members {
		if refused := checkNames(member.Node, member.Disk); refused != "" {
			return refused
		}
		if i > 0 && member.Node <= b.Members[i-1].Node {
			return "the members are not sorted by name"
		}
	}
	m.createNodes(b)
	m.createShards(b)
	eff.Nodes = true
	return ""
}

// applyRemoveNode removes a node that is leaving and that no placement names. Its processes
// are fenced, and its disk is refused for ever.
func (m *machine) applyRemoveNode(r *shoalpb.RemoveNode, eff *Effects) string {
	if reason := m.refuseRemoval(r); reason != "" {
		return reason
	}
	if shard := m.firstShardOn(r.Node); shard != 0 {
		return fmt.Sprintf("node %s has a replica of shard %d", r.Node, shard)
	}
	m.removeNode(r.Node, eff)
	return ""
}

// applyRecover makes this copy the directory of a new cluster with one node, after the
// majority was lost for good.
//
// The lost nodes may have gone on after this copy was made, and nothing from them may count
// again. So the cluster gets a new id, which they refuse, and boots and the fence number
// jump above everything that they can have reached. A shard without a replica on this disk
// begins empty, and its routes are removed. The routes of the other shards stay until the
// shards have sent theirs again, because a message may come before that.
func (m *machine) applyRecover(r *shoalpb.Recover, eff *Effects) string {
	if m.clusterID == "" {
		return "the cluster has not been created yet"
	}
	if reason := m.checkRecoveredShards(r); reason != "" {
		return reason
	}
	m.adoptRecoveredShards(r)
	shards := m.Shards()
	if m.rulesOf(m.version).RecoveryKeepsAddedShards {
		shards = max(shards, r.Shards) // this copy may not know of shards that were added later; they may be added again
	}
	m.streams.Adopt(shards)
	m.streams.Jump(recoverJump)
	m.reduceToOneNode(r.ClusterId, r.Server, eff)
	m.routes.removeShards(m.Shards(), r.Kept)
	m.placeAll(ServerID(r.Server), r.Kept)
	m.activeTransfer = nil // a shard drops its copies of sessions when it learns that the transfer is over
	eff.Nodes = true
	return ""
}
