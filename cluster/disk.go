package cluster

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/storage"
)

// store is the node's data directory and what was read from it.
type store struct {
	dir  *storage.Dir
	logs *storage.Log
	disk string        // the disk's identity
	self raft.ServerID // "node/disk"
	boot uint64        // boot number of the first process of this run
	// bootNow is the boot number of the latest process; it is fsynced. bootTold is the highest
	// boot number of this disk that other nodes may know.
	bootNow, bootTold atomic.Uint64
	isOpen            atomic.Bool
	unconverted       bool // the log has an older format than the configuration says: see logEngine

	statesMu sync.Mutex
	// states are the state files that readDisk has opened and that no group uses yet.
	states map[uint32]*storage.StateFile
}

// disks opens the data directory of a node, or replaces a bad one by an empty one.
type disks struct{ *common }

// openDisk opens the data directory and reads all of it before this node sends anything to
// others. A disk that cannot be trusted is never used. If the other nodes have all
// acknowledged data, openDisk moves the directory aside and the node starts with an empty one,
// as another raft server. Otherwise the node does not start, and the disk stays unchanged.
func (n *disks) openDisk() error {
	err := n.readDisk()
	var bad *storage.BadDiskError
	if !errors.As(err, &bad) {
		return err
	}
	n.log.Error("this node's data directory is damaged, or is an old copy", "err", bad)
	n.closeDisk()
	if why := n.replaceDisk(bad); why != nil {
		return fmt.Errorf("%w; it is kept as it is, because %w. %s", bad, why, wayOut(why))
	}
	return n.readDisk()
}

// wayOut says what an operator can do if a bad disk cannot be replaced.
func wayOut(why error) string {
	const restore = "start with an empty data directory, and load the last backup with `shoal restore`"
	if errors.Is(why, errAlone) {
		return "Move the data directory away, " + restore
	}
	if alone := (*noJoinError)(nil); errors.As(why, &alone) {
		return "Name some of them in join, and start this node again"
	}
	return "If the other nodes come back, start this one again. If their disks are lost for good, use another disk that is not damaged: " +
		"see `shoal cluster recover --help`. If there is none, " + restore
}

// readDisk opens all files and checks that each group's log fits its state file.
func (n *disks) readDisk() (err error) {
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
	n.states = make(map[uint32]*storage.StateFile)
	for _, id := range n.dir.Groups() {
		if n.states[id], err = n.dir.OpenState(id); err != nil {
			return err
		}
	}
	var version uint32
	if state := n.states[0]; state != nil {
		if version, err = directory.StoredVersion(state.Scan); err != nil {
			return err
		}
	}
	if n.logs, err = n.dir.OpenLog(storage.LogOptions{
		Engine: n.logEngine(version), TailBytes: min(logCacheBytes, 1+n.config.QueueMemory/logCachePart), OnCommit: n.watch.committed,
	}); err != nil {
		return err
	}
	for _, id := range n.dir.Groups() {
		marker, has := n.states[id].Marker()
		if err := storage.CheckStart(n.logs.Group(id), marker, has); err != nil {
			return fmt.Errorf("open %s: %w", raftgroup.Name(id), err)
		}
	}
	if n.boot, err = n.dir.NextBoot(); err != nil {
		return err
	}
	n.bootNow.Store(n.boot)
	n.bootTold.Store(n.boot - 1)
	n.isOpen.Store(true)
	n.view.RaiseVersion(version)
	return n.dir.Failed()
}

// segmentsVersion is the cluster version of the first release that reads a log of segments.
const segmentsVersion = 12

// logEngine returns the engine with which the log is opened. A log is not converted while an older
// release may still be started on this disk: until the disk knows that the upgrade is over.
func (n *disks) logEngine(version uint32) storage.LogEngine {
	want := storage.LogEngine(n.config.LogEngine)
	if want != storage.EngineSegments || version >= segmentsVersion {
		return want
	}
	if n.unconverted = n.dir.Identity().Format < storage.Format && n.dir.Identity().Boot > 0; n.unconverted {
		n.log.Info("the raft log keeps its format, so that the upgrade can be undone: the first start after all nodes are upgraded converts it")
	}
	return ""
}

// saveVersion writes a checkpoint of the directory if the next start needs its version to convert the log.
func (n *disks) saveVersion() {
	if g := n.view.Replica(); n.unconverted && g.Exists() {
		if err := g.Checkpoints.Write(); err != nil {
			g.Log().Warn("could not write a checkpoint", "err", err)
		}
	}
}

// errHalfRecovered is returned for a disk whose recovery was interrupted.
var errHalfRecovered = errors.New("`shoal cluster recover` was interrupted on this data directory: run it again. " +
	"If the other nodes are back with their disks, start this one with an empty data directory instead")

// diskFailed stops the node if it is running. Before that, the function that opens the disk
// returns the error.
func (n *disks) diskFailed(err error) {
	if n.isOpen.Load() {
		n.fatal(err)
	}
}

// closeDisk closes what readDisk has opened.
func (n *disks) closeDisk() {
	if n.logs != nil {
		_ = n.logs.Close()
	}
	if n.dir != nil {
		_ = n.dir.Close()
	}
	n.logs, n.dir, n.states = nil, nil, nil
}

// openState returns the state file of a group. It opens the file unless readDisk has done so.
func (n *store) openState(id uint32) (*storage.StateFile, error) {
	if state := n.takeState(id); state != nil {
		return state, nil
	}
	state, err := n.dir.OpenState(id)
	if err != nil {
		return nil, fmt.Errorf("open state of %s: %w", raftgroup.Name(id), err)
	}
	return state, nil
}

// takeState returns the state file that readDisk has opened for a group, and nil if a group
// uses it already.
func (n *store) takeState(id uint32) *storage.StateFile {
	n.statesMu.Lock()
	defer n.statesMu.Unlock()
	state := n.states[id]
	delete(n.states, id)
	return state
}

// rolledBack condemns the disk, which stops the node: other nodes know a higher boot number of
// this disk, so it was restored from an old copy.
func (n *disks) rolledBack(known uint64) {
	_ = n.dir.Condemn(fmt.Sprintf("disk %s is rolled back: boot %d was seen, this is %d", n.disk, known, n.bootNow.Load()))
}
