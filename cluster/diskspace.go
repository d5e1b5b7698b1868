package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/storage"
)

// When disks fill up, the node refuses only requests that need more space: messages that would
// be stored, and new subscriptions of durable sessions. CONNECT, acknowledgements,
// UNSUBSCRIBE, deletions and checkpoints continue, because they free space. They may use the
// min-free-bytes that are reserved. The node stays ready, because the clients whose queues have
// filled the disks must be able to connect and empty them. A node that is low on space gives its
// leaderships to nodes that have space, if there are any.

// freeSpace is how many bytes a data directory can still store.
type freeSpace struct {
	// disk is the free space of the file system after the next checkpoints.
	disk uint64
	// pages is the size of the free pages in the log and in state files, without the pages
	// that the next checkpoints use.
	pages uint64
}

// isLow reports whether there is too little space; was is its previous answer. Only the log or
// shard whose file has the free pages can use them, so half of want has to be free on the disk
// itself.
func (s freeSpace) isLow(want uint64, was bool) bool {
	if s.disk < want/2 {
		return true
	}
	if was {
		want += want / 2 // require more, so that the answer does not change again at once
	}
	return s.disk+s.pages < want
}

// measureSpace measures how much this node can still store, given the free bytes of the disk.
func (n *Node) measureSpace(free uint64) freeSpace {
	s := freeSpace{disk: free}
	_, s.pages = n.logs.Usage()
	for _, g := range n.replicas.All() {
		_, pages := g.State().Usage()
		var dirty int
		g.Read(func(m raftgroup.Machine) { _, dirty = m.Dirty() })
		grows := uint64(dirty) - min(uint64(dirty), pages)
		s.disk -= min(s.disk, grows)
		s.pages += pages - min(uint64(dirty), pages)
	}
	return s
}

// spaceState is what watchSpace remembers between checks.
type spaceState struct {
	near    bool      // the disk may be low on space soon
	trimmed time.Time // when the raft log was last trimmed
	lacked  time.Time // when less than min-free-bytes were last free
}

// isLow is freeSpace.isLow, whose margin counts only for spaceSettleTime. A disk may never get that much again.
func (s *spaceState) isLow(has freeSpace, want uint64, now time.Time, was bool) bool {
	if has.isLow(want, false) {
		s.lacked = now
	}
	return has.isLow(want, was && now.Sub(s.lacked) < spaceSettleTime)
}

// watchSpace measures the free space now and then, and often when it may soon be low:
// what is written between two measurements comes out of the reserve.
func (n *Node) watchSpace(ctx context.Context) {
	var s spaceState
	for ctx.Err() == nil {
		n.checkSpace(&s)
		n.checkFullShards()
		if s.near {
			task.Pause(ctx, spaceCheckIntervalNear)
		} else {
			task.Pause(ctx, task.Beat(spaceCheckInterval))
		}
	}
}

// checkSpace decides whether this node is low on space, and trims the raft log if it is, may be soon, or if the log is
// large for the disk.
func (n *Node) checkSpace(s *spaceState) {
	want := n.config.MinFreeBytes
	if want == 0 {
		return
	}
	free, err := n.config.freeBytes()
	if err != nil {
		n.log.Debug("could not measure the free disk space", "err", err)
		return
	}
	has, was := n.measureSpace(free), n.health.low.Load()
	low := s.isLow(has, want, time.Now(), was)
	s.near = !low && has.isLow(spaceNear*want, false)
	n.health.low.Store(low)
	n.health.short.Store(has.isLow(want, true))
	size, pages := n.logs.Usage()
	if (low || s.near || size-pages > has.disk/logSharePart) && time.Since(s.trimmed) >= spaceCheckInterval*7/8 {
		s.trimmed = time.Now()
		n.trimLogs()
	}
	if low == was {
		return
	}
	if low {
		n.log.Error("low disk space: new messages are refused unless other nodes have space for them. Add space, or let clients connect and receive their queued messages",
			"free", has.disk, "free_pages", has.pages, "min", want)
	} else {
		n.log.Info("there is disk space again", "free", has.disk, "free_pages", has.pages)
	}
	n.updateMeta()
}

// checkFullShards notes which shards cannot store anything more. When a shard has space again,
// it lets the waiting publishers try again. A shard needs space on a majority of its
// replicas, so one full disk does not matter. Gossip tells how much space other nodes
// have; that may be a second old, which does no harm.
func (n *Node) checkFullShards() {
	hasSpace := map[string]bool{}
	low := false
	for _, m := range n.gossip.Members() {
		hasSpace[m.Node] = !m.Low
		low = low || m.Low
	}
	var full map[uint32]bool
	if low {
		n.view.Read(func(d *routing.Machine) { full = fullShards(d.Machine, hasSpace) })
	}
	if len(full) == 0 {
		n.health.full.Store(nil)
	} else {
		n.health.full.Store(&full)
	}
	if p := n.Links.Process(); p != nil {
		p.SpaceChanged()
	}
}

// lacksSpace reports whether this node is about to be low on space, or another one with a replica of a shard is.
func (n *Node) lacksSpace(group uint32) bool {
	var replicas []string
	n.view.Read(func(d *routing.Machine) { replicas = slices.Clone(d.Placement(group)) })
	return n.health.short.Load() || slices.ContainsFunc(n.gossip.Members(), func(m gossip.Member) bool {
		return m.Low && slices.ContainsFunc(replicas, func(r string) bool { return raftgroup.NodeOf(r) == m.Node })
	})
}

// fullShards returns the shards that have no majority of replicas on nodes with space, because a
// living node is short of it. hasSpace has an entry for each living node.
func fullShards(d *directory.Machine, hasSpace map[string]bool) map[uint32]bool {
	full := make(map[uint32]bool)
	for id := uint32(1); id <= d.Shards(); id++ {
		replicas := d.Placement(id)
		alive, have := 0, 0
		for _, r := range replicas {
			has, lives := hasSpace[raftgroup.NodeOf(r)]
			if lives {
				alive++
			}
			if has {
				have++
			}
		}
		if have < alive && 2*have <= len(replicas) {
			full[id] = true
		}
	}
	return full
}

// AnyFull reports whether a shard cannot store anything more.
func (h *health) AnyFull() bool { return h.full.Load() != nil }

// IsFull reports whether a shard cannot store anything more.
func (h *health) IsFull(group uint32) bool {
	full := h.full.Load()
	return full != nil && (*full)[group]
}

// trimLogs makes room in the raft log: it keeps entries for replicas that are a little behind, and they may take
// most of a small disk.
func (n *Node) trimLogs() {
	for _, g := range n.replicas.All() {
		if err := g.Checkpoints.Trim(n.health.low.Load()); err != nil {
			g.Log().Debug("could not trim the log", "err", err)
		}
	}
}

// compactStates returns the free pages of state files to the file system. It compacts one file
// after the other while the node continues to serve. notBefore has the earliest time of the next attempt, by group.
func (n *Node) compactStates(notBefore map[uint32]time.Time) {
	for _, g := range n.replicas.All() {
		free, err := n.config.freeBytes()
		if err != nil {
			return
		}
		size, pages := g.State().Usage()
		if !isWorthCompacting(size, pages, free) || time.Now().Before(notBefore[g.ID()]) {
			continue
		}
		began := time.Now()
		if err := g.State().Compact(g.Context()); err != nil {
			// Usually a checkpoint was written during the copy, which makes the copy
			// useless. A copy that takes long is not repeated again and again.
			notBefore[g.ID()] = time.Now().Add(compactBackoffFactor * time.Since(began))
			if !errors.Is(err, storage.ErrMovedOn) && !errors.Is(err, storage.ErrInTheWay) && !errors.Is(err, context.Canceled) {
				g.Log().Warn("could not compact the state file", "err", err)
			}
			continue
		}
		now, _ := g.State().Usage()
		g.Log().Info("state file compacted", "bytes", now, "were", size, "took", time.Since(began).Round(time.Millisecond))
	}
}

// isWorthCompacting reports whether a state file should be rewritten: more than half of it is
// free pages, and the copy takes at most half of the disk's free space. A busy shard uses and
// frees some pages all the time, so a small number of them is ignored, unless it is much for
// this disk.
func isWorthCompacting(size, pages, free uint64) bool {
	least := max(min(compactMinBytes, free/8), compactStep)
	return pages > size/2 && pages >= least && size-pages <= free/2
}
