package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/storage"
)

// diskWatch watches the disk of a running node, which may hang without an error, be slow,
// or fill up. It also watches the process itself, which may freeze again and again
// (pulse.go). silence.go says what becomes of a node whose disk hangs.
//
// A node that is low on space still serves every request that may free some (space.go).
// It gives its leaderships to nodes that have space, if there are any.
type diskWatch struct {
	n *common
	// stalls: the present commit has taken stallTime; hangs: it has taken too long.
	stalls, hangs atomic.Bool
	silent        atomic.Pointer[error]    // see silence
	awaited       atomic.Pointer[[]string] // see setAwaited
	patient       atomic.Int64             // BootTime until which IsAwaited is true
	low           atomic.Bool
	slow          atomic.Int64 // BootTime until which the disk counts as slow
	// full has the shards that cannot store anything more; nil means none.
	full atomic.Pointer[map[uint32]bool]
	// unsteady is explained at pulse. While it is true, stood wakes runLeaders.
	unsteady atomic.Bool
	stood    task.Signal

	// slower is explained in slowdisk.go. toldCommit is the usual commit that gossip tells the others.
	slower     atomic.Bool
	toldCommit atomic.Int64
	commits    commitTimes
	rank       diskRank // owned by compareDisks

	looked time.Time // last call of lookHang
	// yields, unreached: this node is silent because of its disk, or because others cannot reach it; owned by lookHang.
	yields, unreached bool
	near              bool      // the disk may be low on space soon; owned by watchSpace
	trimmed           time.Time // last call of trim; owned by watchSpace
	// compactAgain is when a group's state file may be compacted again; owned by compact.
	compactAgain map[uint32]time.Time
}

// DiskHooks let a test interfere with a node's disk.
type DiskHooks struct {
	// BeforeSync is storage.Options.BeforeSync.
	BeforeSync func(file string)
	// Free replaces the measurement of free bytes.
	Free func() (uint64, error)
}

// run watches until ctx ends. A check may block on the disk, so each has its own goroutine.
func (w *diskWatch) run(ctx context.Context) {
	t := task.NewSet(ctx)
	t.Run(func(ctx context.Context) { task.Every(ctx, hangTick, w.lookHang) })
	t.Run(func(ctx context.Context) { task.Every(ctx, hangTick, w.compareDisks) })
	t.Run(w.watchSpace)
	t.Run(func(ctx context.Context) { task.Every(ctx, compactTick, w.compact) })
	t.Run(w.feel)
	<-ctx.Done()
	t.Wait()
}

func (w *diskWatch) lookSpace() {
	want := w.n.config.MinFreeBytes
	if want == 0 {
		return
	}
	free, err := w.FreeBytes()
	if err != nil {
		w.n.log.Debug("free space", "err", err)
		return
	}
	has, was := w.space(free), w.low.Load()
	low := has.isLow(want, was)
	w.near = !low && has.isLow(spaceNear*want, false)
	w.low.Store(low)
	if (low || w.near) && time.Since(w.trimmed) >= spaceTick*7/8 {
		w.trim()
	}
	if low == was {
		return
	}
	if low {
		w.n.log.Error("low disk space: new messages are refused unless other nodes have space for them. Add space, or let clients connect and receive their queued messages",
			"free", has.disk, "free_pages", has.pages, "min", want)
	} else {
		w.n.log.Info("there is disk space again", "free", has.disk, "free_pages", has.pages)
	}
	w.n.gossip.SetMeta(w.n.meta())
}

func (w *diskWatch) FreeBytes() (uint64, error) {
	if h := w.n.config.Disk; h != nil && h.Free != nil {
		return h.Free()
	}
	return storage.FreeBytes(w.n.config.DataDir)
}

// committed records how long a commit of the raft log took.
func (w *diskWatch) committed(took time.Duration) {
	w.n.metrics.Disk.Observe(took.Seconds())
	w.commits.add(task.BootTime(), took)
	if took < slowTime {
		return
	}
	if was := w.slow.Swap(int64(task.BootTime() + slowMemory)); was < int64(task.BootTime()) {
		w.n.log.Warn("the disk is slow", "commit", took.Round(time.Millisecond))
	}
}

// wasSlow reports whether a recent commit took long.
func (w *diskWatch) wasSlow() bool { return int64(task.BootTime()) < w.slow.Load() }

// limit is how long a commit may take before the disk counts as hanging.
func (w *diskWatch) limit() time.Duration {
	if w.wasSlow() {
		return slowHangTime
	}
	return hangTime
}

// IsSlow reports whether a recent commit took long, or the present one does.
func (w *diskWatch) IsSlow() bool { return w.wasSlow() || w.n.logs.Busy() > slowTime }

// unfit reports whether this node should lead nothing.
func (w *diskWatch) unfit() bool {
	return w.low.Load() || w.hangs.Load() || w.unsteady.Load() || w.silence() != nil
}

func (w *diskWatch) Busy() time.Duration { return w.n.logs.Busy() }

func (w *diskWatch) IsLow() bool { return w.low.Load() }
