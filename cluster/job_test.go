package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// testJobs records on which nodes jobs are running.
type testJobs struct {
	c       *testCluster
	mu      sync.Mutex
	running map[string][]string // nodes, by key
}

// runJobs calls RunJob for each key on each node, until the test ends.
func runJobs(c *testCluster, keys ...string) *testJobs {
	j := &testJobs{c: c, running: map[string][]string{}}
	calls := task.NewSet(context.Background())
	c.t.Cleanup(calls.Wait)
	for _, n := range c.up() {
		for _, key := range keys {
			calls.Run(func(ctx context.Context) {
				n.RunJob(ctx, key, func(ctx context.Context) { j.run(ctx, key, n.config.NodeID) })
				if ctx.Err() == nil {
					c.t.Errorf("RunJob has returned on %s before its context was done", n.config.NodeID)
				}
			})
		}
	}
	return j
}

func (j *testJobs) run(ctx context.Context, key, node string) {
	j.mu.Lock()
	j.running[key] = append(j.running[key], node)
	j.mu.Unlock()
	<-ctx.Done()
	j.mu.Lock()
	defer j.mu.Unlock()
	i := slices.Index(j.running[key], node)
	j.running[key] = slices.Delete(j.running[key], i, i+1)
}

func (j *testJobs) nodes(key string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.running[key])
}

// awaitOnLeader waits until a job runs on the leader of its shard and nowhere else, and that is none of the nodes in not.
func (j *testJobs) awaitOnLeader(key string, not ...string) (node string) {
	j.c.t.Helper()
	eventually(j.c.t, "job "+key+" runs on the leader of its shard", func() error {
		node = j.c.leader(j.c.up()[0].view.ShardOf(key))
		if nodes := j.nodes(key); !slices.Equal(nodes, []string{node}) || slices.Contains(not, node) {
			return fmt.Errorf("it runs on %v, and %s leads", nodes, node)
		}
		return nil
	})
	return node
}

func (j *testJobs) awaitNowhere(key string) {
	j.c.t.Helper()
	eventually(j.c.t, "job "+key+" stops", func() error {
		if nodes := j.nodes(key); len(nodes) > 0 {
			return fmt.Errorf("it runs on %v", nodes)
		}
		return nil
	})
}

func TestJobMovesWhenItsNodeIsDrainedCutOffOrKilled(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		j := runJobs(c, "job")

		drained := j.awaitOnLeader("job")
		c.operate("drain", drained, false)
		cut := j.awaitOnLeader("job", drained)
		c.operate("undrain", drained, false)

		c.net.isolate(cut)
		j.awaitOnLeader("job", cut)
		c.net.rejoin(cut)
		c.ready()
		c.lead(1, cut)
		if node := j.awaitOnLeader("job"); node != cut {
			t.Fatalf("the job runs on %s, not again on the node that had lost it", node)
		}

		c.kill(cut)
		j.awaitOnLeader("job", cut)
	})
}

func TestJobFollowsItsSlotToAnAddedShard(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		var keys []string
		for i := range 16 {
			keys = append(keys, fmt.Sprint("job-", i))
		}
		j := runJobs(c, keys...)
		for _, key := range keys {
			j.awaitOnLeader(key)
		}
		c.addShards(2)()
		view := c.up()[0].view
		if !slices.ContainsFunc(keys, func(key string) bool { return view.ShardOf(key) == 2 }) {
			t.Fatal("no key has moved to the added shard")
		}
		if first := c.leader(1); c.leader(2) == first {
			c.lead(2, c.names[(slices.Index(c.names, first)+1)%len(c.names)])
		}
		for _, key := range keys {
			j.awaitOnLeader(key)
		}
	})
}

// A single node leads its shard whatever happens, so only the lease and Drain can stop the job.
func TestJobStopsWithoutALeaseAndOnDrain(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 1)
		j := runJobs(c, "job")
		n := c.node(j.awaitOnLeader("job"))

		n.view.Lease.Begin(0) // ends the lease, and ignores grants
		j.awaitNowhere("job")
		n.view.Lease.Begin(n.Links.Process().Boot())
		j.awaitOnLeader("job")

		n.Drain()
		j.awaitNowhere("job")
		if _, ok := n.jobGrant("job"); ok {
			t.Error("a node that drains would start the job again")
		}
	})
}

func TestJobThatReturnsIsCalledAgainAndAwaited(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		n := newCluster(t, 1, 1).up()[0]
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		var calls, returns atomic.Int32
		n.RunJob(ctx, "job", func(ctx context.Context) {
			defer returns.Add(1)
			if calls.Add(1) == 2 {
				cancel()
				<-ctx.Done()
			}
		})
		if calls.Load() != 2 || returns.Load() != 2 {
			t.Errorf("run was called %d times and has returned %d times, want 2 and 2", calls.Load(), returns.Load())
		}
	})
}
