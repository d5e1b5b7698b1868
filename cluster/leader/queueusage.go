package leader

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
)

// usageCache knows how much of the limit for all queues each shard uses. It asks their leaders and not local replicas:
// a replica may be behind, and a wrong answer makes a shard drop entries. Safe for concurrent use.
type usageCache struct {
	view  *routing.View
	fetch func(ctx context.Context, group uint32) *uint64

	mu   sync.Mutex
	last queueUsages
	at   time.Time
}

// queueUsages are the answers of shards, in the order of their numbers; nil for a shard that gave none.
type queueUsages struct {
	used []*uint64
	// fence is the directory's fence number at the time. It changes when sessions move between shards.
	fence uint64
}

// others returns the usage of all shards except group. It asks them again if the cached answers are outdated.
func (c *usageCache) others(ctx context.Context, group uint32) queueUsages {
	c.mu.Lock()
	defer c.mu.Unlock()
	if fence := c.view.Fence(); fence != c.last.fence || time.Since(c.at) >= usageMaxAge {
		ctx, cancel := context.WithTimeout(ctx, usageTimeout)
		defer cancel()
		used := make([]*uint64, c.view.Shards())
		_ = task.Parallel(len(used), func(i int) error {
			used[i] = c.fetch(ctx, uint32(i+1))
			return nil
		})
		c.last, c.at = queueUsages{used, fence}, time.Now()
	}
	others := queueUsages{slices.Clone(c.last.used), c.last.fence}
	if int(group) <= len(others.used) {
		others.used = slices.Delete(others.used, int(group)-1, int(group))
	}
	return others
}

func (u queueUsages) isComplete() bool { return !slices.Contains(u.used, nil) }

func (u queueUsages) known() (list []uint64) {
	for _, used := range u.used {
		if used != nil {
			list = append(list, *used)
		}
	}
	return list
}

// growthSince adds up by how much shards have grown. Both usages must be complete or empty.
func (u queueUsages) growthSince(before queueUsages) (sum uint64) {
	if u.fence != before.fence || len(u.used) != len(before.used) {
		return 0
	}
	for i, used := range u.used {
		sum += *used - min(*used, *before.used[i])
	}
	return sum
}
