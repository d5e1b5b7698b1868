package capacity

import (
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets the queues of a shard use what other shards leave free of the limit for all queues, and gives it back when they
// need it. All amounts are entries of queues.

// maxReclaim bounds the entries that one Budget evicts, because apply waits meanwhile.
const maxReclaim = 16_384

// Memory is what a leader reads of its own shard.
type Memory struct {
	// Total is the cluster's limit, or 0 for none. Part is the shard's equal part of it.
	Total, Part uint64
	// Used is what the shard's queues have, and Budget what they may have.
	Used, Budget uint64
	// IsMoving: sessions may count in two shards now.
	IsMoving bool
	// Owners is what the largest owners have of Used, and OwnerBudgets what they may have. Both are nil during an upgrade.
	Owners, OwnerBudgets []*shoalpb.OwnerEntries
}

// Borrows reports whether the shard uses so much of its part that its leader has to follow the other shards.
func (m Memory) Borrows() bool { return m.Total > 0 && m.Used > m.Part/4 }

// IsNearBudget reports whether the shard has less free than a new budget would leave it. If the planner proposes none, there
// is no more to get.
func (m Memory) IsNearBudget() bool { return m.Used > m.Budget/2+m.Budget/8 }

// MaxBudget returns how many entries the shard may have. The result exceeds the free entries by half a part at most, because a
// shard that has too much gives it back only with the policy drop-oldest.
func (m Memory) MaxBudget(others OtherShards) uint64 {
	free, known := m.Total, others.known()
	for _, used := range known {
		free = less(free, used)
	}
	return max(min(fairShare(m.Total, known), free+m.Part/2), 1)
}

// OtherShards is what the other shards use.
type OtherShards struct {
	// Used is in the order of their numbers, and nil for one that gave no answer.
	Used []*uint64
	// Owners has the largest owners of each.
	Owners [][]*shoalpb.OwnerEntries
	// Fence is the directory's fence number at the time. It changes when sessions move between shards.
	Fence uint64
}

func (o OtherShards) isComplete() bool { return !slices.Contains(o.Used, nil) }

func (o OtherShards) known() (list []uint64) {
	for _, used := range o.Used {
		if used != nil {
			list = append(list, *used)
		}
	}
	return list
}

// growthSince adds up by how much shards have grown. Both values must be complete or empty.
func (o OtherShards) growthSince(before OtherShards) (sum uint64) {
	if o.Fence != before.Fence || len(o.Used) != len(before.Used) {
		return 0
	}
	for i, used := range o.Used {
		sum += less(*used, *before.Used[i])
	}
	return sum
}

// MemoryPlanner decides the budgets of one shard, one after the other. The zero value is ready.
type MemoryPlanner struct {
	before OtherShards
	// toReclaim is how many entries this shard has to give back, because other shards have grown.
	toReclaim uint64
}

// HasMore reports whether the next round must not wait, because the last one could not evict all.
func (p *MemoryPlanner) HasMore() bool { return p.toReclaim > 0 }

// Next returns the budget to propose, or nil to keep the present one. It needs others only if the shard borrows.
//
// The planner evicts entries only for growth of other shards that it has seen, and not if this shard was far above its
// budget already. So a lower limit, a restore and a transfer delete nothing.
func (p *MemoryPlanner) Next(own Memory, others OtherShards) *shoalpb.Budget {
	if !own.Borrows() {
		if *p = (MemoryPlanner{}); own.Budget == own.Part && own.OwnerBudgets == nil {
			return nil
		}
		return &shoalpb.Budget{}
	}
	// A shard borrows as it grows, so that a flood into all shards cannot take the whole limit in each.
	budget := min(own.MaxBudget(others), max(own.Part, 2*own.Used))
	owners := own.OwnerBudgets
	if !own.IsMoving && others.isComplete() {
		owners = own.budgetsOfOwners(others)
	}
	switch {
	case own.IsMoving:
		budget, others, p.toReclaim = max(budget, own.Budget), OtherShards{}, 0
	case !others.isComplete():
		budget, others = max(budget, own.Budget), p.before
	case own.Used <= own.Budget+p.toReclaim+own.Part/4:
		p.toReclaim += others.growthSince(p.before)
	}
	p.before, p.toReclaim = others, min(p.toReclaim, less(own.Used, LimitFor(budget)))
	reclaim := min(p.toReclaim, maxReclaim)
	p.toReclaim -= reclaim
	if reclaim == 0 && distance(budget, own.Budget) <= budget/128 && slices.EqualFunc(owners, own.OwnerBudgets, own.isSameBudget) {
		return nil
	}
	return &shoalpb.Budget{Queued: budget, Reclaim: reclaim, Owners: owners}
}

// OwnerGrowth returns how much one of Owners has in all shards, and how much more it may take. As on disk, it may have ownerFactor
// times what is free.
func (m Memory) OwnerGrowth(o *shoalpb.OwnerEntries, others OtherShards) (owned, growth, free uint64) {
	owned, free = o.Entries, less(m.Total, m.Used)
	for _, used := range others.known() {
		free = less(free, used)
	}
	for _, other := range others.Owners {
		owned += entriesOf(other, o.Owner)
	}
	return owned, less(ownerFactor*free, owned) / (1 + ownerFactor), free
}

// budgetsOfOwners gives this shard a part of what each owner may still take. One that has less than is free needs no budget yet.
func (m Memory) budgetsOfOwners(others OtherShards) (list []*shoalpb.OwnerEntries) {
	for _, o := range m.Owners {
		if owned, growth, free := m.OwnerGrowth(o, others); owned >= free {
			part := max(uint64(float64(growth)*float64(o.Entries)/float64(owned)), growth/uint64(len(others.Used)+1))
			list = append(list, &shoalpb.OwnerEntries{Owner: o.Owner, Entries: o.Entries + part})
		}
	}
	return list
}

// isSameBudget reports whether a change is not worth a log entry. The nearer the owner is to it, the more exact it must be.
func (m Memory) isSameBudget(a, b *shoalpb.OwnerEntries) bool {
	return a.Owner == b.Owner && distance(a.Entries, b.Entries) <= max(less(b.Entries, entriesOf(m.Owners, b.Owner))/8, m.Part/1024)
}

func entriesOf(list []*shoalpb.OwnerEntries, owner uint64) uint64 {
	if i := slices.IndexFunc(list, func(o *shoalpb.OwnerEntries) bool { return o.Owner == owner }); i >= 0 {
		return list[i].Entries
	}
	return 0
}

// fairShare returns a shard's share of total. Others that use less than an equal part keep what they have, and the rest
// is divided equally.
func fairShare(total uint64, others []uint64) uint64 {
	takers := uint64(len(others) + 1)
	for _, used := range slices.Sorted(slices.Values(others)) {
		if used <= total/takers {
			total, takers = total-used, takers-1
		}
	}
	return total / takers
}
