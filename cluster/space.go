package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/storage"
)

// When disks fill up, the node refuses only requests that need more space: messages that would
// be stored, and new subscriptions of durable sessions. CONNECT, acknowledgements,
// UNSUBSCRIBE, deletions and checkpoints continue, because they free space. They may use the
// min-free-bytes that are reserved. The node stays ready, because the clients whose queues have
// filled the disks must be able to connect and empty them.

// room is how many bytes a data directory can still store.
type room struct {
	// disk is the free space of the file system after the next checkpoints.
	disk uint64
	// pages is the size of the free pages in the log and in state files, without the pages
	// that the next checkpoints use.
	pages uint64
}

// isLow reports whether there is too little space; was is its previous answer. Only the log or
// shard whose file has the free pages can use them, so half of want has to be free on the disk
// itself.
func (s room) isLow(want uint64, was bool) bool {
	if s.disk < want/2 {
		return true
	}
	if was {
		want += want / 2 // require more, so that the answer does not change again at once
	}
	return s.disk+s.pages < want
}

// space measures how much this node can still store, given the free bytes of the disk.
func (w *diskWatch) space(free uint64) room {
	s := room{disk: free}
	_, s.pages = w.n.logs.Usage()
	for _, g := range w.n.replicas.All() {
		_, pages := g.State().Usage()
		var dirty int
		g.Read(func(m raftgroup.Machine) { _, dirty = m.Dirty() })
		grows := uint64(dirty) - min(uint64(dirty), pages)
		s.disk -= min(s.disk, grows)
		s.pages += pages - min(uint64(dirty), pages)
	}
	return s
}

// watchSpace measures the free space now and then, and often when it may soon be low:
// what is written between two measurements comes out of the reserve.
func (w *diskWatch) watchSpace(ctx context.Context) {
	for ctx.Err() == nil {
		w.lookSpace()
		w.lookFull()
		if w.near {
			task.Pause(ctx, spaceTickNear)
		} else {
			task.Pause(ctx, task.Beat(spaceTick))
		}
	}
}

// lookFull notes which shards cannot store anything more. When a shard has space again,
// it lets the waiting publishers try again. A shard needs space on a majority of its
// replicas, so one full disk does not matter. Gossip tells how much space other nodes
// have; that may be a second old, which does no harm.
func (w *diskWatch) lookFull() {
	spacious := map[string]bool{}
	low := false
	for _, m := range w.n.gossip.Members() {
		spacious[m.Node] = !m.Low
		low = low || m.Low
	}
	var full map[uint32]bool
	if low {
		w.n.view.Read(func(d *routing.Machine) { full = fullShards(d.Machine, spacious) })
	}
	if len(full) == 0 {
		w.full.Store(nil)
	} else {
		w.full.Store(&full)
	}
	if p := w.n.Process(); p != nil {
		p.SpaceChanged()
	}
}

// fullShards are the shards that have no majority of replicas on nodes with space, because a
// living node is short of it. spacious has the living nodes, and says which have space.
func fullShards(d *directory.Machine, spacious map[string]bool) map[uint32]bool {
	full := make(map[uint32]bool)
	for id := uint32(1); id <= d.Shards(); id++ {
		replicas := d.Placement(id)
		alive, have := 0, 0
		for _, r := range replicas {
			has, lives := spacious[raftgroup.NodeOf(r)]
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
func (w *diskWatch) AnyFull() bool { return w.full.Load() != nil }

// IsFull reports whether a shard cannot store anything more.
func (w *diskWatch) IsFull(group uint32) bool {
	full := w.full.Load()
	return full != nil && (*full)[group]
}

// trim makes room in the raft log: it keeps entries for replicas that are a little behind, and they may be
// most of what is on a small disk.
func (w *diskWatch) trim() {
	w.trimmed = time.Now()
	for _, g := range w.n.replicas.All() {
		if err := g.Checkpoints.Trim(w.low.Load()); err != nil {
			g.Log().Debug("could not trim the log", "err", err)
		}
	}
}

// compact returns the free pages of state files to the file system. It compacts one file
// after the other while the node goes on serving.
func (w *diskWatch) compact() {
	for _, g := range w.n.replicas.All() {
		free, err := w.FreeBytes()
		if err != nil {
			return
		}
		size, pages := g.State().Usage()
		if !isWorthCompacting(size, pages, free) || time.Now().Before(w.compactAgain[g.ID()]) {
			continue
		}
		began := time.Now()
		if err := g.State().Compact(g.Context()); err != nil {
			// Usually a checkpoint was written during the copy, which makes the copy
			// useless. A copy that takes long is not repeated again and again.
			w.compactAgain[g.ID()] = time.Now().Add(compactPause * time.Since(began))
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
	least := max(min(compactLeast, free/8), compactStep)
	return pages > size/2 && pages >= least && size-pages <= free/2
}
