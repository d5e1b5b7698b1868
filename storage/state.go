package storage

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage/durable"
)

// Marker identifies the last log entry that a state contains.
type Marker struct {
	// Index and Term are those of the last entry that the state contains.
	Index, Term uint64
	// Configuration is the group's latest committed configuration. It comes from the entry at
	// ConfigurationIndex.
	Configuration      raft.Configuration
	ConfigurationIndex uint64
}

// StateFile is the state of one raft group as of its last checkpoint, in one
// bbolt file:
//
//	head    ─ head   StateHead with the marker
//	r<name> ─ key    the first rowBytes of a value, its length in front
//	m<name> ─ key ‖ part, 4 bytes   the rest of a long value
//
// Rows and marker change together, so they always fit, also after a crash. The caller
// chooses the buckets, and may use any number. An install or a large checkpoint replaces the file,
// and readers wait meanwhile.
type StateFile struct {
	stateReader
	dir *Dir

	writeMu    sync.Mutex // held during a checkpoint or an install
	sum        uint64     // sum of the CRCs of all rows; guarded by writeMu
	onInstall  func(Marker) error
	maxTxBytes int // the constant maxTxBytes, or less in tests

	// copies is read-locked while the whole file is copied, for a backup or another node. A compaction
	// must not replace the file meanwhile: it would wait for the copy, and block readers and
	// checkpoints for that long.
	copies          sync.RWMutex
	lastCopyYielded atomic.Bool // the last copy for another node was cancelled: see copyTo

	marker    atomic.Pointer[Marker] // nil before the first checkpoint
	installs  atomic.Uint64
	transfers transfers
}

// stateReader is the file that readers of a state use. An install or a compaction replaces it
// with another file.
type stateReader struct {
	group uint32
	path  string
	parts *Parts

	// mu is read-locked by readers, also while the whole file is copied for another node.
	// Only Close and the replacement of the file have to wait for them.
	mu     sync.RWMutex
	file   *durable.File
	closed bool
}

func newStateFile(path string, d *Dir, group uint32) error {
	f, err := durable.Open(path, d.health, d.opt.OpenFile)
	if err != nil {
		return err
	}
	err = f.Update(func(tx *bolt.Tx) error {
		return putStateHead(tx, &shoalpb.StateHead{Disk: d.disk, Group: group})
	})
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}

func openState(path string, d *Dir, group uint32) (*StateFile, error) {
	s := &StateFile{dir: d, stateReader: stateReader{group: group, path: path}, maxTxBytes: maxTxBytes}
	s.transfers = transfers{now: time.Now, all: make(map[*transfer]struct{})}
	if err := durable.Readable(path); err != nil {
		return nil, err
	}
	problem := durable.FirstProblem{Path: path}
	h, listed := checkState(path, d.disk, group, problem.Report)
	if problem.Err != nil {
		return nil, problem.Err
	}
	var err error
	if s.parts, err = openParts(d, group, h.Marker.GetIndex(), listed); err != nil {
		return nil, err
	}
	if err := s.openChecked(h); err != nil {
		return nil, err
	}
	if err := s.file.Sync(); err != nil {
		_ = s.file.Close()
		return nil, err
	}
	return s, nil
}

// openChecked opens the file at s.path, which was checked before. h is its head.
func (s *StateFile) openChecked(h *shoalpb.StateHead) error {
	m, err := decodeMarker(h.Marker)
	if err != nil {
		return durable.BadDisk(s.path, "marker: %v", err)
	}
	f, err := durable.Open(s.path, s.dir.health, s.dir.opt.OpenFile)
	if err != nil {
		return err
	}
	s.file, s.sum = f, h.RowsSum
	s.marker.Store(m)
	return nil
}

// OnInstall sets the function that is called after an installed file has replaced this one,
// and before the install is reported as done. In it the owner makes the raft log fit: see
// CheckStart. If the function fails, the install fails although the file is in place, and the
// group must be opened again. OnInstall must be called before the SnapshotStore is used.
func (s *StateFile) OnInstall(fn func(Marker) error) { s.onInstall = fn }

// SnapshotStore returns the file as a raft.SnapshotStore.
//
// Create returns a sink that is used in one of two ways. Either the FSM's Persist asserts it
// to CheckpointSink and calls Checkpoint; or raft copies another node's file into it, and
// Close installs that file. Open returns the newest checkpoint, which may be newer than the
// requested one: the returned meta tells which it is. Reading fails if there is another
// checkpoint before the first Read.
func (s *StateFile) SnapshotStore() raft.SnapshotStore { return snapshotStore{s} }

// Installs returns how many states of other nodes were installed. The count does not change while a
// checkpoint's write function runs. That function can therefore check that the file still has the
// rows on which the checkpoint builds.
func (s *StateFile) Installs() uint64 { return s.installs.Load() }

// Marker returns the marker of the last checkpoint or install; ok is false if there was none
// yet.
func (s *StateFile) Marker() (m Marker, ok bool) {
	if p := s.marker.Load(); p != nil {
		return *p, true
	}
	return Marker{}, false
}

// Checkpoint writes a new state durably: write changes the rows, and m becomes the marker. If write
// returns an error, nothing changes. m must be newer than the current marker (ErrOldMarker). If very
// much changes, the rows go into a new file: see stateTx.split.
func (s *StateFile) Checkpoint(m Marker, write func(Rows) error) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if err := s.checkpoint(m, write); err != nil {
		return fmt.Errorf("checkpoint group %d at %d: %w", s.group, m.Index, err)
	}
	return nil
}

func (s *StateFile) checkpoint(m Marker, write func(Rows) error) error {
	f, err := s.fileIfNewer(m)
	if err != nil {
		return err
	}
	t := &stateTx{s: s, file: f, sum: s.sum, limit: s.maxTxBytes}
	defer t.discard()
	if err := t.begin(); err != nil {
		return err
	}
	if err := write(t); err != nil {
		return err
	}
	if err := t.finishSpools(); err != nil {
		return err
	}
	h := &shoalpb.StateHead{Disk: s.dir.disk, Group: s.group, RowsSum: t.sum, Marker: encodeMarker(m)}
	if err := t.file.Do(func() error { return putStateHead(t.tx, h) }); err != nil {
		return err
	}
	if err := t.file.Commit(t.tx); err != nil {
		return err
	}
	if t.file != f {
		if err := t.replace(h); err != nil {
			return err
		}
	}
	s.sum = t.sum
	s.marker.Store(&m)
	s.parts.recordCheckpoint(m.Index, t.spools.sealed, t.spools.dropped)
	return nil
}

// fileIfNewer returns the file if m is newer than its marker. The caller holds s.writeMu.
func (s *StateFile) fileIfNewer(m Marker) (*durable.File, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return nil, ErrClosed
	}
	if m.Index == 0 {
		return nil, errors.New("a marker needs an index")
	}
	if cur := s.marker.Load(); cur != nil && m.Index <= cur.Index {
		return nil, fmt.Errorf("%w, which is at %d", ErrOldMarker, cur.Index)
	}
	return s.file, nil
}

// Close closes the file. Changes since the last checkpoint are in the raft log.
func (s *StateFile) Close() error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	s.parts.close()
	s.dir.forget(stateName(s.group))
	return s.file.Close()
}

// putStateHead writes the head of a state file. It must be the last write of tx.
func putStateHead(tx *bolt.Tx, h *shoalpb.StateHead) error {
	bucket, err := tx.CreateBucketIfNotExists(headKey)
	if err != nil {
		return err
	}
	h.Format, h.Tx = boltFormat, uint64(tx.ID())
	_, err = putRecord(bucket, durable.Checksum(headKey), h)
	return err
}

func encodeMarker(m Marker) *shoalpb.StateMarker {
	return &shoalpb.StateMarker{
		Index: m.Index, Term: m.Term,
		Configuration:      raft.EncodeConfiguration(m.Configuration),
		ConfigurationIndex: m.ConfigurationIndex,
	}
}

// decodeMarker returns nil if p is nil.
func decodeMarker(p *shoalpb.StateMarker) (m *Marker, err error) {
	if p == nil {
		return nil, nil
	}
	defer func() { // raft panics on what it cannot decode
		if r := recover(); r != nil {
			err = fmt.Errorf("%v", r)
		}
	}()
	return &Marker{
		Index: p.Index, Term: p.Term,
		Configuration:      raft.DecodeConfiguration(p.Configuration),
		ConfigurationIndex: p.ConfigurationIndex,
	}, nil
}
