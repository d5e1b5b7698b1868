package directory

import (
	"fmt"
	"slices"
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Placement says where the replicas of a shard are. Servers are "node/disk". It is
// read-only.
//
// During a move, Joining names the replica that is being added, Leaving the one that is
// being removed, and Replicas are still those from before. When the move is done, Replicas
// become Finished; when it is abandoned, only Joining and Leaving are cleared. So the
// placement and the group's raft configuration alone show the state of a move.
type Placement struct {
	// Replicas serve, the preferred leader first. No two are on the same node.
	Replicas []string
	// Version counts changes; it is 1 at birth.
	Version uint64
	// Joining and Leaving are "" for none. Leaving is one of Replicas. Joining is not, and
	// its node has no replica either, except that it may be the leaving one's node.
	Joining, Leaving string
	// Founders are the replicas at birth. Only they may bootstrap the group, and only while
	// Version is 1.
	Founders []string
	// Before is the index just before the first entry of the group's log; 0 for the shards that the
	// cluster was created with. See indexSpan.
	Before uint64
}

// Homes returns all servers that may have a replica. Any other server may delete its
// replica, unless it is in the group's raft configuration.
func (p Placement) Homes() []string {
	if p.Joining == "" {
		return p.Replicas
	}
	return append(slices.Clone(p.Replicas), p.Joining)
}

// Moving reports whether a move is under way.
func (p Placement) Moving() bool { return p.Joining != "" || p.Leaving != "" }

// Finished returns the replicas after the move: the joining one takes the place of the
// leaving one.
func (p Placement) Finished() []string {
	var out []string
	for _, r := range p.Replicas {
		switch {
		case r != p.Leaving:
			out = append(out, r)
		case p.Joining != "":
			out = append(out, p.Joining)
		}
	}
	if p.Joining != "" && p.Leaving == "" {
		out = append(out, p.Joining)
	}
	return out
}

// without returns the replicas except server.
func (p Placement) without(server string) []string {
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(r string) bool { return r == server })
}

// check returns why a placement is invalid, or "". It does not look at the cluster's members.
func (p Placement) check() string {
	if len(p.Replicas) == 0 || len(p.Replicas) > MaxReplicas {
		return fmt.Sprintf("a shard has 1 to %d replicas, not %d", MaxReplicas, len(p.Replicas))
	}
	if p.Leaving != "" && !slices.Contains(p.Replicas, p.Leaving) {
		return p.Leaving + " cannot leave the shard: it is not a replica"
	}
	if len(p.Finished()) == 0 {
		return "the last replica cannot leave"
	}
	for _, list := range [][]string{p.Replicas, p.Finished()} {
		nodes := map[string]bool{}
		for _, server := range list {
			node, disk, _ := strings.Cut(server, "/")
			if reason := checkNames(node, disk); reason != "" {
				return reason
			}
			if nodes[node] {
				return "two replicas on node " + node
			}
			nodes[node] = true
		}
	}
	return ""
}

// Shards returns the number of shards, 0 before birth.
func (m *machine) Shards() uint32 { return uint32(len(m.placement)) }

// ShardOf returns the shard of a Client Identifier, 0 before birth.
func (m *machine) ShardOf(client string) uint32 { return m.ShardOfSlot(Slot(client)) }

// RegisterOf returns the shard that keeps the retained message of a topic, 0 before birth.
func (m *machine) RegisterOf(topic string) uint32 { return m.RegisterOfSlot(RegisterSlot(topic)) }

// RegisterOfSlot returns the shard that keeps the retained messages of a slot, 0 before birth.
func (m *machine) RegisterOfSlot(slot int) uint32 {
	if m.retainedMoves {
		return m.ShardOfSlot(slot)
	}
	return FirstShardOf(slot, m.initialShards)
}

// Registers returns the shards that keep retained messages. Shards that were just added are not among
// them.
func (m *machine) Registers() (shards []uint32) {
	var has [MaxShards + 1]bool
	for slot := range m.slots {
		if shard := m.RegisterOfSlot(slot); !has[shard] {
			has[shard] = true
			shards = append(shards, shard)
		}
	}
	slices.Sort(shards)
	return shards
}

// FirstRegisterOf returns the shard that had the retained message of a topic at the birth of the
// cluster, 0 before. It never changes.
func (m *machine) FirstRegisterOf(topic string) uint32 {
	return FirstRegisterOf(topic, m.initialShards)
}

// FirstRegisterOf returns the shard that has the retained message of a topic in a new cluster with
// this many shards.
func FirstRegisterOf(topic string, founded uint32) uint32 {
	return FirstShardOf(RegisterSlot(topic), founded)
}

// FirstShardOf returns the shard that a slot has at birth.
func FirstShardOf(slot int, founded uint32) uint32 {
	if founded == 0 {
		return 0
	}
	return uint32(slot)%founded + 1
}

// Founded returns the number of shards at birth.
func (m *machine) Founded() uint32 { return m.initialShards }

// ShardOfSlot returns the shard of a slot, 0 before birth.
func (m *machine) ShardOfSlot(slot int) uint32 {
	if m.slots == nil {
		return 0
	}
	return m.slots[slot]
}

// Placement returns the servers of a shard's serving replicas, the preferred leader first;
// nil if there is no such shard. The result is read-only.
func (m *machine) Placement(group uint32) []string { return m.Placed(group).Replicas }

// Placed returns the whole placement of a shard; the zero Placement if there is no such
// shard.
func (m *machine) Placed(group uint32) Placement {
	if group == 0 || group > m.Shards() {
		return Placement{}
	}
	return m.placement[group-1]
}

// firstShardOn returns the first shard that has a replica on a node, or is to get one there; 0 if
// there is none.
func (m *machine) firstShardOn(node string) uint32 {
	for i, placed := range m.placement {
		if slices.ContainsFunc(placed.Homes(), func(home string) bool { return nodeOf(home) == node }) {
			return uint32(i + 1)
		}
	}
	return 0
}

// createShards divides the slots among the shards of a new cluster, and the shards among its
// founding members.
func (m *machine) createShards(b *shoalpb.Birth) {
	m.slots, m.initialShards, m.replicas = make([]uint32, Slots), b.Shards, b.Replicas
	for i := range m.slots {
		m.slots[i] = FirstShardOf(i, m.initialShards)
	}
	for _, replicas := range Place(b.Shards, m.ReplicaCount(), b.Members) {
		m.placement = append(m.placement, Placement{Replicas: replicas, Version: 1, Founders: replicas})
	}
}

// placeAll gives every shard a single replica, on server. Shards that are not in kept start with a new
// log.
func (m *machine) placeAll(server string, kept []uint32) {
	for i := range m.placement {
		now := &m.placement[i]
		*now = Placement{Replicas: []string{server}, Version: now.Version + 1, Before: now.Before}
		if !slices.Contains(kept, uint32(i+1)) {
			now.Before = 0
		}
	}
}

// applyPlace changes the placement of a shard. It returns the reason of a refusal, or "".
// Two leaders of the directory may plan at the same time, so a plan that is based on
// another version is refused.
func (m *machine) applyPlace(place *shoalpb.Place, eff *Effects) string {
	if place.Group == 0 || place.Group > m.Shards() {
		return fmt.Sprintf("there is no shard %d", place.Group)
	}
	now := &m.placement[place.Group-1]
	if place.Version != now.Version {
		return fmt.Sprintf("the placement of shard %d has version %d, not %d", place.Group, now.Version, place.Version)
	}
	next := Placement{place.Replicas, now.Version + 1, place.Joining, place.Leaving, now.Founders, now.Before}
	if reason := next.check(); reason != "" {
		return reason
	}
	if next.Joining != "" && !m.nodes.isCurrentDisk(next.Joining) {
		return next.Joining + " cannot join the shard: its node is not a member, or has another disk"
	}
	*now = next
	eff.Nodes = true
	return ""
}
