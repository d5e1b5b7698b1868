package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has a node's part of an erase. A shard's state says when its files have to be wiped, so a node that was down does it when
// it has caught up.

// wipeRetryDelay is how soon a wipe is tried again, at first and at most. It usually waits for a follower, a backup or an install.
const (
	wipeRetryDelay    = 200 * time.Millisecond
	maxWipeRetryDelay = 5 * time.Second
)

// wiper has the state of runWipes.
type wiper struct {
	due task.Signal
	// obstacle is the error of the last attempt, nil if that has succeeded.
	obstacle atomic.Pointer[error]
}

func erasedIndex(g leader.Replica) (index uint64) {
	g.Read(func(m *leader.Machine) { index = m.ErasedIndex() })
	return index
}

// unwiped returns the replicas whose files may have erased messages.
func (n *Node) unwiped() []leader.Replica {
	return slices.DeleteFunc(leader.Replicas(&n.replicas), func(g leader.Replica) bool { return erasedIndex(g) == g.Wiped() })
}

func (n *Node) runWipes(ctx context.Context) {
	for {
		select {
		case <-n.wiper.due:
		case <-ctx.Done():
			return
		}
		for delay := wipeRetryDelay; ctx.Err() == nil; delay = min(2*delay, maxWipeRetryDelay) {
			err := n.wipe(ctx)
			if err == nil {
				n.wiper.obstacle.Store(nil)
				break
			}
			n.wiper.obstacle.Store(&err)
			task.Pause(ctx, delay)
		}
	}
}

// wipe wipes the states first, because all replicas share the file of the log.
func (n *Node) wipe(ctx context.Context) error {
	replicas, began := n.unwiped(), time.Now()
	if len(replicas) == 0 {
		return nil
	}
	indexes, installs := make([]uint64, len(replicas)), make([]uint64, len(replicas))
	for i, g := range replicas {
		indexes[i], installs[i] = erasedIndex(g), g.State().Installs()
		if err := g.WipeState(ctx, indexes[i]); err != nil {
			return fmt.Errorf("%s: %w", g.Name(), err)
		}
	}
	if err := n.logs.Wipe(ctx); err != nil {
		return err
	}
	for i, g := range replicas {
		if g.State().Installs() != installs[i] {
			continue // the next round wipes the new file
		}
		if err := g.MarkWiped(indexes[i]); err != nil {
			return err
		}
	}
	n.log.Info("erased messages are wiped from this node's files", "shards", len(replicas), "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// AcceptErase takes a step of an erase.
func (n *Node) AcceptErase(ctx context.Context, r *shoalpb.EraseRequest) *shoalpb.EraseReply {
	switch r.Step {
	case shoalpb.EraseStep_ERASE_STEP_MEMORY:
		if n.config.Forget != nil {
			n.config.Forget(r.Erasure)
		}
		return &shoalpb.EraseReply{}
	case shoalpb.EraseStep_ERASE_STEP_FILES:
		return n.describeWipe(r.Indexes)
	}
	return n.Links.Leads.AcceptErase(ctx, r)
}

// describeWipe says whether this node's files are wiped up to an index of each shard.
func (n *Node) describeWipe(indexes []uint64) *shoalpb.EraseReply {
	reply, obstacle := &shoalpb.EraseReply{}, n.wiper.obstacle.Load()
	for i, index := range indexes {
		id := uint32(i + 1)
		g := leader.Replica{Replica: n.replicas.Get(id)}
		switch {
		case g.Replica == nil && slices.Contains(n.dir.Groups(), id):
			reply.WaitsFor = shoalpb.GroupName(id) + " is not open"
		case g.Replica == nil || g.Wiped() >= index:
		case erasedIndex(g) < index:
			reply.WaitsFor = g.Name() + " is still catching up"
		case obstacle != nil:
			reply.WaitsFor = (*obstacle).Error()
		default:
			reply.WaitsFor = "it is wiping its files"
		}
	}
	n.wiper.due.Set()
	var err error
	if reply.Kept, err = n.dir.Aside(); err != nil {
		reply.Error = err.Error()
	}
	return reply
}
