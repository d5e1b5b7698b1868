package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// shardProbe checks each shard once when a process starts. The node is ready when every shard has a leader that
// answers, whether this node has a replica or not: from then on clients can publish and subscribe. Its own replicas must
// also have caught up, because a rolling restart stops the next node as soon as this one is ready.
//
// If a shard loses its leader later, publishes wait. The node also turns ready after shardProbeTimeout: the disks of a
// shard's replicas may be lost, and the clients of other shards must not be locked out. Safe for concurrent use.
type shardProbe struct {
	mu      sync.Mutex
	done    bool
	late    bool     // shardProbeTimeout is over
	shards  int      // how many there are; 0 while this node opens its replicas
	missing []uint32 // shards whose leader has not answered, ascending
	behind  []uint32 // shards whose replica on this node may lack entries, ascending
}

// err returns nil if the node may be ready, and otherwise an error that names the shards for which it waits.
func (p *shardProbe) err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.done:
		return nil
	case p.shards == 0:
		return errors.New("opening its replicas of the shards")
	case len(p.missing) > 0:
		return fmt.Errorf("no leader yet of %s", groupNames(p.missing))
	}
	return fmt.Errorf("catching up with the leader of %s", groupNames(p.behind))
}

func groupNames(ids []uint32) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = shoalpb.GroupName(id)
	}
	return strings.Join(names, ", ")
}

// begin sets the shards to reach. It returns false if all have been reached before.
func (p *shardProbe) begin(shards int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done {
		return false
	}
	p.shards, p.late, p.missing = shards, false, nil
	for id := range uint32(shards) {
		p.missing = append(p.missing, id+1)
	}
	p.behind = slices.Clone(p.missing)
	return true
}

// reached records that a shard's leader has answered.
func (p *shardProbe) reached(id uint32) { p.remove(&p.missing, id) }

// caughtUp records that a shard that was reached can rely on this node's replica, or has none here.
func (p *shardProbe) caughtUp(id uint32) { p.remove(&p.behind, id) }

func (p *shardProbe) remove(from *[]uint32, id uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*from = slices.DeleteFunc(*from, func(other uint32) bool { return other == id })
	p.done = p.done || len(p.behind) == 0 || p.late
}

// stopWaiting lets clients in as soon as one shard has been reached. It returns the names of the shards
// without a leader, and of the others whose replica here is behind.
func (p *shardProbe) stopWaiting() (missing, behind string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.late = true
	p.done = p.done || len(p.missing) < p.shards
	led := slices.DeleteFunc(slices.Clone(p.behind), func(id uint32) bool { return slices.Contains(p.missing, id) })
	return groupNames(p.missing), groupNames(led)
}

// probeShards runs the shardProbe until all shards have passed or ctx ends. It asks each leader for retained
// messages: a leader answers that only if its leadership is confirmed and it has applied
// everything that was committed before its term.
func (n *Node) probeShards(ctx context.Context, shards int) {
	if !n.awaitOpenShards(ctx) || !n.shardProbe.begin(shards) {
		return
	}
	timeout := time.AfterFunc(shardProbeTimeout, func() {
		missing, behind := n.shardProbe.stopWaiting()
		if missing != "" {
			n.log.Error("some shards still have no leader: clients whose sessions are there are refused, and messages for them wait. If their disks are lost, see docs/operations.md", "shards", missing)
		}
		if behind != "" {
			n.log.Warn("this node serves clients, but some of its replicas are still catching up: stop no other node until shoal cluster status shows no problem", "shards", behind)
		}
	})
	defer timeout.Stop()
	var asking sync.WaitGroup
	for id := uint32(1); id <= uint32(shards); id++ {
		asking.Go(func() {
			if _, err := n.Links.RetainedReader.ReadRetained(ctx, &shoalpb.RetainedRequest{Group: id, Filter: probeTopic}); err != nil {
				return
			}
			if n.shardProbe.reached(id); n.awaitCatchUp(ctx, id) {
				n.shardProbe.caughtUp(id)
			}
		})
	}
	asking.Wait()
}

// awaitOpenShards waits until this node has opened all replicas that it should have. That needs no other node,
// so it has no time limit. It returns false if ctx ends.
func (n *Node) awaitOpenShards(ctx context.Context) bool {
	for {
		changed := n.view.Changed.Next()
		if len(n.missingShards()) == 0 {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// awaitCatchUp waits until this node's replica of a shard has what the leader's log had when it first answered. It
// does not wait for a replica without a vote, on which no majority depends. It returns false if ctx ends.
func (n *Node) awaitCatchUp(ctx context.Context, id uint32) bool {
	for goal := uint64(0); n.replicas.Get(id) != nil && ctx.Err() == nil; task.Pause(ctx, catchUpCheckInterval) {
		reply, err := n.control.Groups.AskReconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_LOOK, "")
		if err != nil {
			continue
		}
		status := raftgroup.GroupStatusOf(reply)
		if goal == 0 || status.Last < goal { // a new leader may have dropped uncommitted entries
			goal = status.Last
		}
		if own, _ := status.Find(string(n.self)); !own.Voter || own.Matched >= goal {
			break
		}
	}
	return ctx.Err() == nil
}

// probeTopic is a Topic Name that has no retained message, unless somebody uses this very name.
const probeTopic = "$shoal/nothing"
