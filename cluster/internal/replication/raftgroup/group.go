package raftgroup

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
)

// Group is a Replica whose machine has the type M. The zero value has no replica: see Exists.
type Group[M Machine] struct{ *Replica }

// Exists reports whether this node has a replica of the group.
func (g Group[M]) Exists() bool { return g.Replica != nil }

// Read calls f while the machine cannot change.
func (g Group[M]) Read(f func(m M)) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	f(g.machine.(M))
}

// Hold calls f with the machine locked for writing. f may change how the machine stores its
// state, but not the state itself: only applied entries may do that.
func (g Group[M]) Hold(f func(m M)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f(g.machine.(M))
}

// Replicas are the replicas of a node. The zero value is empty. Safe for concurrent use.
type Replicas struct {
	// Throttle and Tempo are for their Config.
	Throttle Throttle
	Tempo    batching.Tempo

	mu   sync.RWMutex
	byID map[uint32]*Replica
}

// Get returns the replica of a group, nil if there is none.
func (r *Replicas) Get(id uint32) *Replica {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.byID[id]
}

// All returns the replicas in the order of their groups.
func (r *Replicas) All() []*Replica {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.SortedFunc(maps.Values(r.byID), func(a, b *Replica) int { return cmp.Compare(a.ID(), b.ID()) })
}

// Add adds a replica.
func (r *Replicas) Add(g *Replica) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byID == nil {
		r.byID = make(map[uint32]*Replica)
	}
	r.byID[g.ID()] = g
}

// Take removes the replica of a group and returns it, nil if there was none.
func (r *Replicas) Take(id uint32) *Replica {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.byID[id]
	delete(r.byID, id)
	return g
}
