package outbound

import (
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/directory"
)

// PerGroup has a value for each group. It creates values when they are first needed, because a cluster may
// get more shards at any time. Safe for concurrent use.
type PerGroup[T any] struct {
	create func(group uint32) *T
	values [directory.MaxShards + 1]atomic.Pointer[T]

	mu    sync.Mutex
	start func(group uint32, x *T) // nil before Start
}

// NewPerGroup returns a PerGroup with values for the directory and this many shards. create makes each
// value; it must not use the PerGroup.
func NewPerGroup[T any](shards int, create func(group uint32) *T) *PerGroup[T] {
	g := &PerGroup[T]{create: create}
	for group := range uint32(shards + 1) {
		g.Of(group)
	}
	return g
}

// Of returns the value for a group.
func (g *PerGroup[T]) Of(group uint32) *T {
	if x := g.values[group].Load(); x != nil {
		return x
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if x := g.values[group].Load(); x != nil {
		return x
	}
	x := g.create(group)
	g.values[group].Store(x)
	if g.start != nil {
		g.start(group, x)
	}
	return x
}

// Start calls start for each value that exists, and from now on for each that is made.
func (g *PerGroup[T]) Start(start func(group uint32, x *T)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.start = start
	for group, x := range g.All {
		start(group, x)
	}
}

// All visits the values that exist, in the order of their groups.
func (g *PerGroup[T]) All(yield func(group uint32, x *T) bool) {
	for group := range g.values {
		if x := g.values[group].Load(); x != nil && !yield(uint32(group), x) {
			return
		}
	}
}
