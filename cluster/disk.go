package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// stateFiles has the state files that readDisk has opened, until their replicas take them. Safe for concurrent use.
type stateFiles struct {
	mu      sync.Mutex
	byGroup map[uint32]*storage.StateFile
}

// get returns the state file of a group, nil if there is none or it has been taken.
func (f *stateFiles) get(id uint32) *storage.StateFile {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byGroup[id]
}

// take is like get, but the caller then owns the file.
func (f *stateFiles) take(id uint32) *storage.StateFile {
	f.mu.Lock()
	defer f.mu.Unlock()
	state := f.byGroup[id]
	delete(f.byGroup, id)
	return state
}

// openDisk opens the data directory and reads all of it before this node sends anything to
// others. A disk that cannot be trusted is never used. If the other nodes have all
// acknowledged data, openDisk moves the directory aside and the node starts with an empty one,
// as another raft server. Otherwise the node does not start, and the disk stays unchanged.
func (n *Node) openDisk() error {
	err := n.readDisk()
	var bad *storage.BadDiskError
	if !errors.As(err, &bad) {
		return err
	}
	n.log.Error("this node's data directory is damaged, or is an old copy", "err", bad)
	n.closeDisk()
	if why := n.replaceDisk(bad); why != nil {
		advice := badDiskAdvice(why)
		if strings.HasPrefix(bad.Reason, "missing") {
			advice = "If somebody has moved that file, put it back: then nothing is lost. " + advice
		}
		return fmt.Errorf("%w; it is kept as it is, because %w. %s", bad, why, advice)
	}
	return n.readDisk()
}

// badDiskAdvice says what an operator can do if a bad disk cannot be replaced.
func badDiskAdvice(why error) string {
	const restore = "start with an empty data directory, and load the last backup with `shoal restore`"
	if errors.Is(why, errAlone) {
		return "Move the data directory away, " + restore
	}
	if alone := (*noJoinError)(nil); errors.As(why, &alone) {
		return "Name some of them in join, and start this node again"
	}
	return "If the other nodes come back, start this one again. If most disks are lost for good, or most nodes say this, " +
		"as after a restore from volume snapshots, recover from the newest disk: see `shoal cluster recover --help`. If all disks are damaged, " + restore
}

// readDisk opens all files and checks that each group's log fits its state file.
func (n *Node) readDisk() (err error) {
	so := storage.Options{NodeID: n.config.NodeID, MayRename: true, Logger: n.config.Log.With("node", n.config.NodeID), OnFatal: n.diskFailed, SpareBytes: n.config.MinFreeBytes / copySparePart}
	if h := n.config.Disk; h != nil {
		so.BeforeSync = h.BeforeSync
	}
	if n.dir, err = storage.Open(n.config.DataDir, so); err != nil {
		return err
	}
	if n.dir.Identity().Recovering {
		return errHalfRecovered
	}
	if id := n.dir.Identity(); id.Outdated != "" && id.Copied == "" {
		return &storage.BadDiskError{File: n.config.DataDir, Reason: id.Outdated}
	}
	states := make(map[uint32]*storage.StateFile)
	n.unusedStates.byGroup = states // no other goroutine runs yet
	for _, id := range n.dir.Groups() {
		if states[id], err = n.dir.OpenState(id); err != nil {
			return err
		}
	}
	var version uint32
	if state := states[0]; state != nil {
		if version, err = directory.StoredVersion(state.Scan); err != nil {
			return err
		}
	}
	if n.logs, err = n.dir.OpenLog(storage.LogOptions{
		Engine: n.logEngine(), TailBytes: min(logCacheBytes, 1+n.config.QueueMemory/logCachePart), OnCommit: n.recordCommit,
	}); err != nil {
		return err
	}
	for _, id := range n.dir.Groups() {
		marker, has := states[id].Marker()
		if err := storage.CheckStart(n.logs.Group(id), marker, has); err != nil {
			return fmt.Errorf("open %s: %w", shoalpb.GroupName(id), err)
		}
	}
	if n.firstBoot, err = n.dir.NextBoot(); err != nil {
		return err
	}
	n.boot.Store(n.firstBoot)
	n.announcedBoot.Store(n.firstBoot - 1)
	n.diskOpen.Store(true)
	n.view.RaiseVersion(version)
	return n.dir.Failed()
}

// recordVersion notes each cluster version at which this build serves in the data directory, so that the next start
// need not look for old nodes. No node can go back before that version, so the directory also gets its newest format.
func (n *Node) recordVersion(ctx context.Context) {
	for ctx.Err() == nil {
		changed := n.view.Changed.Next()
		if version := n.view.Version(); version >= logformat.OldestWritten {
			if err := n.dir.SetClusterVersion(version); err != nil || version >= n.config.supportedVersion() {
				return // a failed write ends the node through diskFailed
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// logEngine returns the engine with which the log is opened. The first release cannot read a log of
// segments. So a log is not converted until the disk knows that the upgrade is over.
func (n *Node) logEngine() storage.LogEngine {
	const firstReleaseFormat = 1
	want, id := storage.LogEngine(n.config.LogEngine), n.dir.Identity()
	if want != storage.EngineSegments || id.Format != firstReleaseFormat || id.Boot == 0 {
		return want
	}
	n.log.Info("the raft log keeps its format, so that the upgrade can be undone: the first start after the upgrade converts it")
	return ""
}

// errHalfRecovered is returned for a disk whose recovery was interrupted.
var errHalfRecovered = errors.New("`shoal cluster recover` was interrupted on this data directory: run it again. " +
	"If the other nodes are back with their disks, start this one with an empty data directory instead")

// diskFailed stops the node if it is running. Before that, the function that opens the disk
// returns the error.
func (n *Node) diskFailed(err error) {
	if n.diskOpen.Load() {
		n.fatal(err)
	}
}

// closeDisk closes what readDisk has opened.
func (n *Node) closeDisk() {
	if n.logs != nil {
		_ = n.logs.Close()
	}
	if n.dir != nil {
		_ = n.dir.Close()
	}
	n.logs, n.dir, n.unusedStates.byGroup = nil, nil, nil
}

// openState returns the state file of a group. It opens the file unless readDisk has done so.
func (n *Node) openState(id uint32) (*storage.StateFile, error) {
	if state := n.unusedStates.take(id); state != nil {
		return state, nil
	}
	state, err := n.dir.OpenState(id)
	if err != nil {
		return nil, fmt.Errorf("open state of %s: %w", shoalpb.GroupName(id), err)
	}
	return state, nil
}
