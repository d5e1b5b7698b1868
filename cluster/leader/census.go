package leader

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
)

// census finds out how much of the limit for all queues each shard uses. It asks their leaders, because a replica may
// be behind, and entries are dropped for what it says. Safe for concurrent use.
type census struct {
	view *routing.View
	ask  func(ctx context.Context, group uint32) *uint64

	mu   sync.Mutex
	last usages
	at   time.Time
}

// usages are the answers of shards, in the order of their numbers; nil for a shard that gave none.
type usages struct {
	used []*uint64
	// fence is the directory's fence number at the time. It changes when sessions move between shards.
	fence uint64
}

// without returns the usages of all shards but one.
func (c *census) without(ctx context.Context, group uint32) usages {
	c.mu.Lock()
	defer c.mu.Unlock()
	if fence := c.view.Fence(); fence != c.last.fence || time.Since(c.at) >= censusAge {
		ctx, cancel := context.WithTimeout(ctx, censusTimeout)
		defer cancel()
		used := make([]*uint64, c.view.Shards())
		_ = task.Parallel(len(used), func(i int) error {
			used[i] = c.ask(ctx, uint32(i+1))
			return nil
		})
		c.last, c.at = usages{used, fence}, time.Now()
	}
	others := usages{slices.Clone(c.last.used), c.last.fence}
	if int(group) <= len(others.used) {
		others.used = slices.Delete(others.used, int(group)-1, int(group))
	}
	return others
}

func (u usages) isComplete() bool { return !slices.Contains(u.used, nil) }

func (u usages) known() (list []uint64) {
	for _, used := range u.used {
		if used != nil {
			list = append(list, *used)
		}
	}
	return list
}

// growthSince adds up by how much shards have grown. Both usages must be complete or empty.
func (u usages) growthSince(before usages) (sum uint64) {
	if u.fence != before.fence || len(u.used) != len(before.used) {
		return 0
	}
	for i, used := range u.used {
		sum += *used - min(*used, *before.used[i])
	}
	return sum
}
