package cluster

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// Recovered is the result of a recovery.
type Recovered struct {
	Node string `json:"node"`
	Disk string `json:"disk"`
	// Former is the id of the lost cluster, ClusterID that of the new one.
	Former    string `json:"former_cluster_id"`
	ClusterID string `json:"cluster_id"`
	// Kept are the shards that a disk has, Lost the shards that start empty.
	Kept []string `json:"kept"`
	Lost []string `json:"lost"`
	// Copied has the groups that came from other disks, and the node of each.
	Copied map[string]string `json:"copied,omitempty"`
	// Incomplete has the kept shards that may lack sessions and retained messages which had moved between shards, and in
	// how many of the directory.Slots slots.
	Incomplete map[string]int `json:"incomplete,omitempty"`
}

// Recover makes a cluster of one node from a data directory, when the majority of its cluster, or of
// one of its shards, is lost for good. others are data directories of other nodes that are left. They
// supply the groups that the disk does not have, or of which they have a newer copy. None of the nodes may
// run. This is the last resort: acknowledged data that is on none of these disks is lost. The shards
// and the directory may be of different age, so what they know of each other may be lost too. Messages
// may be delivered twice.
//
// The result is a new cluster with a new id, so it refuses nodes of the old cluster that turn
// up later: they may join after their disks have been emptied. Recover appends entries to the log of each
// group: a configuration with this server alone, a Recover, and what planSlots finds missing. Before that it gives
// the disk its new cluster, because a disk with one such entry must never meet the others again. If it
// is interrupted, no node starts with the disk until Recover has run again, from the beginning. The
// other disks do not change.
func Recover(dataDir string, log *slog.Logger, others ...string) (Recovered, error) {
	return recoverFrom(dataDir, log, others, (*recovery).run)
}

// PlanRecovery returns what Recover would do. It changes nothing.
func PlanRecovery(dataDir string, log *slog.Logger, others ...string) (Recovered, error) {
	return recoverFrom(dataDir, log, others, (*recovery).plan)
}

func recoverFrom(dataDir string, log *slog.Logger, others []string, step func(*recovery) error) (Recovered, error) {
	r, err := openRecovery(dataDir, log)
	if err != nil {
		return Recovered{}, fmt.Errorf("recover: --data-dir %s: %w", dataDir, err)
	}
	defer r.close()
	for _, path := range others {
		if err := r.add(path, log); err != nil {
			return Recovered{}, fmt.Errorf("recover: --other %s: %w", path, err)
		}
	}
	if err := step(r); err != nil {
		return Recovered{}, fmt.Errorf("recover: %w", err)
	}
	return r.out, nil
}

// stoppedDisk is the disk of a stopped node.
type stoppedDisk struct {
	dir  *storage.Dir
	logs *storage.Log
}

func openStoppedDisk(path, node string, log *slog.Logger) (d stoppedDisk, err error) {
	if d.dir, err = storage.Open(path, storage.Options{NodeID: node, Logger: log, Salvage: true}); err != nil {
		return d, err
	}
	if d.logs, err = d.dir.OpenLog(storage.LogOptions{}); err != nil {
		return d, errors.Join(err, d.dir.Close())
	}
	return d, nil
}

func (d stoppedDisk) close() {
	_ = d.logs.Close()
	_ = d.dir.Close()
}

// recovery is one run of Recover.
type recovery struct {
	stoppedDisk
	others []stoppedDisk
	log    *slog.Logger
	out    Recovered
	entry  shoalpb.Recover
	from   map[uint32]stoppedDisk // the groups that come from other disks

	// planSlots sets these. The first three are fields of the directory's Recover, and returns has the proposals
	// that follow the Recover of a shard.
	added     []uint64
	slots     []uint32
	transfers uint64
	returns   map[uint32][]*shoalpb.Proposal
}

// identify returns the identity of a disk that was part of a cluster.
func identify(path string) (storage.Identity, error) {
	id, err := storage.ReadIdentity(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return id, fmt.Errorf("there is no data of a node: %w", err)
	case err == nil && id.ClusterID == "":
		return id, errors.New("this disk was never part of a cluster")
	}
	return id, err
}

func openRecovery(dataDir string, log *slog.Logger) (*recovery, error) {
	id, err := identify(dataDir)
	if err != nil {
		return nil, err
	}
	own, err := openStoppedDisk(dataDir, id.NodeID, log)
	if err != nil {
		return nil, err
	}
	var random [16]byte
	rand.Read(random[:]) // never fails
	r := &recovery{stoppedDisk: own, log: cmp.Or(log, slog.New(slog.DiscardHandler)), out: Recovered{Node: id.NodeID, Disk: id.DiskID, Former: id.ClusterID, ClusterID: hex.EncodeToString(random[:])}}
	if former := lostCluster(id); former != id.ClusterID {
		r.out.Former, r.out.ClusterID = former, id.ClusterID
	}
	return r, nil
}

// lostCluster returns the cluster whose data a disk has, also if a recovery of the disk was interrupted.
func lostCluster(id storage.Identity) string {
	if former := strings.Fields(id.Former); id.Recovering && len(former) > 0 {
		return former[len(former)-1]
	}
	return id.ClusterID
}

// add opens another disk of the same cluster.
func (r *recovery) add(path string, log *slog.Logger) error {
	id, err := identify(path)
	switch {
	case err != nil:
		return err
	case id.DiskID == r.out.Disk:
		return errors.New("this is the disk that is recovered, or a copy of it")
	case lostCluster(id) != r.out.Former:
		return fmt.Errorf("this disk belongs to cluster %s, not to %s", lostCluster(id), r.out.Former)
	}
	d, err := openStoppedDisk(path, id.NodeID, log)
	if err == nil {
		r.others = append(r.others, d)
	}
	return err
}

func (r *recovery) close() {
	for _, d := range r.others {
		d.close()
	}
	r.stoppedDisk.close()
}

// plan finds out which groups there are, and where.
func (r *recovery) plan() error {
	shards := r.dir.Identity().Shards
	for _, d := range r.others {
		shards = max(shards, d.dir.Identity().Shards)
	}
	r.entry = shoalpb.Recover{ClusterId: r.out.ClusterID, Server: &shoalpb.NodeDisk{Node: r.out.Node, Disk: r.out.Disk}, Shards: uint32(shards)}
	r.from, r.out.Copied = make(map[uint32]stoppedDisk), make(map[string]string)
	newest := map[uint32]stoppedDisk{}
	for group := range r.entry.Shards + 1 {
		d, known, err := r.newest(group)
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", shoalpb.GroupName(group), err)
		case group == 0 && !known:
			return errors.New("there is no copy of the directory: name the disk of another node with --other")
		case !known:
			r.out.Lost = append(r.out.Lost, shoalpb.GroupName(group))
			continue
		case group > 0:
			r.entry.Kept = append(r.entry.Kept, group)
			r.out.Kept = append(r.out.Kept, shoalpb.GroupName(group))
		}
		if newest[group] = d; d != r.stoppedDisk {
			r.from[group], r.out.Copied[shoalpb.GroupName(group)] = d, d.dir.Identity().NodeID
		}
	}
	return r.planSlots(newest)
}

func (r *recovery) run() error {
	if err := r.plan(); err != nil {
		return err
	}
	if err := r.dir.BeginRecovery(r.out.ClusterID, int(r.entry.Shards)); err != nil {
		return err
	}
	for group := range r.entry.Shards + 1 { // including the shards that start empty
		var err error
		if d, ok := r.from[group]; ok {
			err = r.copyFrom(d, group)
		}
		if err == nil {
			err = r.mendParts(group)
		}
		if err == nil {
			err = r.appendRecovery(group)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", shoalpb.GroupName(group), err)
		}
	}
	return r.dir.EndRecovery()
}

// newest returns the disk with the newest copy of a group, by the rule of Raft §5.4.1. known is false if
// no disk has an entry of it.
func (r *recovery) newest(group uint32) (newest stoppedDisk, known bool, err error) {
	var best position
	for _, d := range append([]stoppedDisk{r.stoppedDisk}, r.others...) {
		if !slices.Contains(d.dir.Groups(), group) {
			continue
		}
		_, p, err := d.ends(group)
		if err != nil {
			return newest, false, fmt.Errorf("disk of node %s: %w", d.dir.Identity().NodeID, err)
		}
		if p.term > best.term || p.term == best.term && p.index > best.index {
			best, newest = p, d
		}
	}
	return newest, best.index > 0, nil
}

// position is the index and term of an entry in a group's log.
type position struct{ index, term uint64 }

// ends returns the end of a group's log, or that of its state file if the log is empty. data is the last
// entry before those that an interrupted recovery has written. ends creates a state file that does not exist.
func (d stoppedDisk) ends(group uint32) (end, data position, err error) {
	state, err := d.dir.OpenState(group)
	if err != nil {
		return end, data, err
	}
	defer state.Close()
	log := d.logs.Group(group)
	marker, has := state.Marker()
	if err := storage.CheckStart(log, marker, has); err != nil {
		return end, data, err
	}
	end = position{marker.Index, marker.Term}
	for index := log.End(); index > marker.Index; index-- {
		var l raft.Log
		if err := log.GetLog(index, &l); err != nil {
			return end, data, err
		}
		if index == log.End() {
			end = position{l.Index, l.Term}
		}
		if !isRecovery(&l) {
			return end, position{l.Index, l.Term}, nil
		}
	}
	return end, position{marker.Index, marker.Term}, nil
}

// isRecovery reports whether a recovery may have written an entry.
func isRecovery(l *raft.Log) bool {
	if l.Type == raft.LogConfiguration {
		return true
	}
	var e shoalpb.Entry
	return l.Type == raft.LogCommand && e.UnmarshalVT(l.Data) == nil && len(e.Proposals) == 1 && (e.Proposals[0].Recover != nil || isReturn(&e))
}

// copyFrom makes this disk's copy of a group equal to the newer one on another disk. Until that is complete, this disk
// keeps its own data: the recovery may be interrupted, and run again without the other disk.
func (r *recovery) copyFrom(d stoppedDisk, group uint32) error {
	_, own, err := r.ends(group)
	if err != nil {
		return err
	}
	_, data, err := d.ends(group)
	if err == nil {
		from, to := d.logs.Group(group), r.logs.Group(group)
		same := lastShared(from, to, min(own.index, data.index))
		if same == 0 {
			same, err = r.copyState(d, group)
		}
		if err == nil {
			err = copyLog(from, to, same, data.index)
		}
	}
	if err != nil {
		return fmt.Errorf("copy from the disk of node %s: %w", d.dir.Identity().NodeID, err)
	}
	return nil
}

// lastShared returns the index of the last entry up to end that two logs of a group have in common, 0 if
// there is none.
func lastShared(a, b *storage.GroupLog, end uint64) uint64 {
	for index := end; index > 0; index-- {
		var x, y raft.Log
		if a.GetLog(index, &x) != nil || b.GetLog(index, &y) != nil {
			return 0
		}
		if x.Term == y.Term {
			return index
		}
	}
	return 0
}

// copyState replaces what this disk has of a group by the last checkpoint of another disk. It returns the
// index of the checkpoint, 0 if there is none.
func (r *recovery) copyState(d stoppedDisk, group uint32) (index uint64, err error) {
	source, err := d.dir.OpenState(group)
	if err != nil {
		return 0, err
	}
	defer source.Close()
	target, err := r.dir.OpenState(group)
	if err != nil {
		return 0, err
	}
	marker, has := source.Marker()
	log := r.logs.Group(group)
	if own, _ := target.Marker(); !has || own.Index >= marker.Index { // a state can only be replaced by a newer one
		if err := errors.Join(target.Close(), log.Empty(), r.dir.RemoveState(group)); err != nil || !has {
			return 0, err
		}
		if target, err = r.dir.OpenState(group); err != nil {
			return 0, err
		}
	}
	defer target.Close()
	if u := source.PartUsage(); u.Files > 0 {
		r.log.Info("copying backlog files", "group", shoalpb.GroupName(group), "from", d.dir.Identity().NodeID, "files", u.Files, "bytes", u.DiskBytes)
	}
	if err := target.CopyPartsFrom(source); err != nil {
		return 0, err
	}
	out, err := target.SnapshotStore().Create(raft.SnapshotVersionMax, marker.Index, marker.Term, marker.Configuration, marker.ConfigurationIndex, nil)
	if err != nil {
		return 0, err
	}
	if _, err := source.WriteTo(out); err != nil { // not by its SnapshotStore, which needs space on the other disk
		return 0, errors.Join(err, out.Cancel())
	}
	if err := out.Close(); err != nil {
		return 0, err
	}
	return marker.Index, storage.CheckStart(log, marker, true)
}

// mendParts checks the files of a group's tails, and takes bad ones from the other disks. This is the last chance,
// because those disks are emptied next.
func (r *recovery) mendParts(group uint32) error {
	state, err := r.dir.OpenState(group)
	if err != nil {
		return err
	}
	defer state.Close()
	parts, log := state.Parts(), r.log.With("group", shoalpb.GroupName(group))
	if u := state.PartUsage(); u.Files > 0 && len(r.others) > 0 {
		log.Info("checking backlog files", "files", u.Files, "bytes", u.DiskBytes)
		for _, p := range parts.List() {
			if err := parts.Check(p); err != nil && !errors.Is(err, storage.ErrBadPart) {
				return err
			}
		}
	}
	for _, d := range r.others {
		if len(parts.Damaged()) == 0 || !slices.Contains(d.dir.Groups(), group) {
			continue
		}
		source, err := d.dir.OpenState(group)
		if err == nil {
			err = errors.Join(state.RepairPartsFrom(source), source.Close())
		}
		if err != nil {
			return fmt.Errorf("copy from the disk of node %s: %w", d.dir.Identity().NodeID, err)
		}
	}
	if bad := parts.Damaged(); len(bad) > 0 {
		log.Warn("some backlog files are intact on none of these disks: after the start, `shoal health` names their queues", "files", len(bad), "first", bad[0].File)
	}
	return nil
}

// copyLog copies a group's term, and the entries after same up to end. They replace those that the log has.
func copyLog(from, to *storage.GroupLog, same, end uint64) error {
	term, err := from.GetUint64(raftgroup.KeyCurrentTerm)
	if err != nil {
		return err
	}
	own, err := to.GetUint64(raftgroup.KeyCurrentTerm)
	if err != nil {
		return err
	}
	if err := to.SetUint64(raftgroup.KeyCurrentTerm, max(term, own)); err != nil {
		return err
	}
	if err := cutAfter(to, same); err != nil {
		return err
	}
	for index := same + 1; index <= end; {
		var entries []*raft.Log
		for bytes := 0; index <= end && bytes < copyBytes; index++ {
			l := new(raft.Log)
			if err := from.GetLog(index, l); err != nil {
				return err
			}
			entries, bytes = append(entries, l), bytes+len(l.Data)
		}
		if err := to.StoreLogs(entries); err != nil {
			return err
		}
	}
	return nil
}

// cutAfter deletes the entries of a log after index.
func cutAfter(log *storage.GroupLog, index uint64) error {
	if end := log.End(); end > index {
		return log.DeleteRange(index+1, end)
	}
	return nil
}

// copyBytes is the size of the parts in which copyLog writes entries.
const copyBytes = 4 << 20

// appendRecovery appends the entries of the recovery, in a higher term than the group ever had. They replace those of an interrupted
// recovery, which may have lacked shards that are here now.
func (r *recovery) appendRecovery(group uint32) error {
	end, last, err := r.ends(group)
	if err != nil {
		return err
	}
	log := r.logs.Group(group)
	term, err := log.GetUint64(raftgroup.KeyCurrentTerm)
	if err != nil {
		return err
	}
	term = max(term, end.term) + 1
	if err := log.SetUint64(raftgroup.KeyCurrentTerm, term); err != nil {
		return err
	}
	alone := raft.Configuration{Servers: raftgroup.Voters([]string{r.out.Node + "/" + r.out.Disk})}
	list := []*raft.Log{{Index: last.index + 1, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(alone)}}
	for i, e := range r.entries(group) {
		data, err := e.MarshalVT()
		if err != nil {
			return err
		}
		list = append(list, &raft.Log{Index: last.index + 2 + uint64(i), Term: term, Type: raft.LogCommand, Data: data})
	}
	if err := cutAfter(log, last.index); err != nil {
		return err
	}
	for part := range slices.Chunk(list, copyBytes/returnBytes) {
		if err := log.StoreLogs(part); err != nil {
			return err
		}
	}
	return nil
}
