package leader

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// usageCache knows how much of the limit for all queues each shard uses. It asks their leaders and not local replicas:
// a replica may be behind, and a wrong answer makes a shard drop entries. Safe for concurrent use.
type usageCache struct {
	view  *routing.View
	fetch func(ctx context.Context, group uint32) *shoalpb.SessionsReply

	mu   sync.Mutex
	last capacity.OtherShards
	at   time.Time
}

// others returns the usage of all shards except group. It asks them again if the cached answers are outdated.
func (c *usageCache) others(ctx context.Context, group uint32) capacity.OtherShards {
	c.mu.Lock()
	defer c.mu.Unlock()
	if fence := c.view.Fence(); fence != c.last.Fence || time.Since(c.at) >= usageMaxAge {
		ctx, cancel := context.WithTimeout(ctx, usageTimeout)
		defer cancel()
		used := make([]*uint64, c.view.Shards())
		owners := make([][]*shoalpb.OwnerEntries, len(used))
		_ = task.Parallel(len(used), func(i int) error {
			if r := c.fetch(ctx, uint32(i+1)); r != nil {
				used[i], owners[i] = r.Queued, r.Owners
			}
			return nil
		})
		c.last, c.at = capacity.OtherShards{Used: used, Owners: owners, Fence: fence}, time.Now()
	}
	others := capacity.OtherShards{Used: slices.Clone(c.last.Used), Owners: slices.Clone(c.last.Owners), Fence: c.last.Fence}
	if int(group) <= len(others.Used) {
		others.Used = slices.Delete(others.Used, int(group)-1, int(group))
		others.Owners = slices.Delete(others.Owners, int(group)-1, int(group))
	}
	return others
}
