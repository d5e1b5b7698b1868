package storage

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"

	bolt "go.etcd.io/bbolt"

	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage/durable"
	"github.com/shoalmq/shoal/storage/internal/fsync"
)

// sink receives one checkpoint or one install. Raft uses it from one goroutine.
type sink struct {
	s        *StateFile
	marker   Marker
	received *os.File // the file that an install has received so far
	space    spaceGuard
	done     bool // the checkpoint is written
}

var _ CheckpointSink = (*sink)(nil)

func (k *sink) ID() string { return snapshotID(k.marker) }

func (k *sink) Checkpoint(write func(Rows) error) error {
	if k.received != nil {
		return errors.New("checkpoint: the sink is already receiving a snapshot")
	}
	if err := k.s.Checkpoint(k.marker, write); err != nil {
		return err
	}
	k.done = true
	return nil
}

func (k *sink) Write(b []byte) (int, error) {
	if k.received == nil {
		f, err := k.s.dir.opt.OpenFile(durable.TempName(k.s.path, durable.TmpInfix), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
		if err != nil {
			return 0, fmt.Errorf("receive snapshot: %w", k.s.dir.health.CopyFailed(err))
		}
		k.received, k.space = f, spaceGuard{dir: k.s.dir}
	}
	if err := k.space.checkSpace(len(b)); err != nil {
		return 0, fmt.Errorf("receive snapshot: %w", err)
	}
	n, err := k.received.Write(b)
	if err != nil {
		return n, fmt.Errorf("receive snapshot: %w", k.s.dir.health.CopyFailed(err))
	}
	return n, nil
}

// Cancel deletes a file that was received. It does not undo a checkpoint.
func (k *sink) Cancel() error {
	if k.received == nil {
		return nil
	}
	name := k.received.Name()
	err := k.received.Close()
	k.received = nil
	return errors.Join(err, os.Remove(name))
}

// Close installs the received file. After a checkpoint it does nothing.
func (k *sink) Close() error {
	switch {
	case k.done:
		return nil
	case k.received == nil:
		return errors.New("close snapshot: nothing was written")
	}
	err := k.s.install(k.received, k.marker)
	if err == nil {
		k.received = nil
		return nil
	}
	_ = k.Cancel()
	return fmt.Errorf("install snapshot %s: %w", k.ID(), err)
}

// install puts the received file in place of the current one.
func (s *StateFile) install(spill *os.File, m Marker) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if same, err := s.isInstalled(m); err != nil || same {
		if err == nil {
			s.installs.Add(1)
			err = errors.Join(spill.Close(), os.Remove(spill.Name()))
		}
		if err != nil {
			return err
		}
		return s.notifyInstall(m)
	}
	if err := fsync.File(spill); err != nil {
		return s.dir.health.CopyFailed(err) // some file systems find out only now that there is no space
	}
	s.dir.opt.step("install received")
	h, parts, err := s.adoptReceived(spill.Name(), m)
	if err != nil {
		return err
	}
	s.parts.hold(parts...)
	defer s.parts.release(parts)
	if err := s.parts.checkComplete(parts); err != nil {
		return err
	}
	if err := spill.Close(); err != nil {
		return s.dir.health.CopyFailed(err)
	}
	s.dir.opt.step("install before rename")
	if err := s.swap(spill.Name(), h); err != nil {
		return err
	}
	s.parts.recordInstall(m.Index, parts)
	s.installs.Add(1)
	s.dir.opt.step("install after rename")
	return s.notifyInstall(m)
}

// isInstalled reports whether the file already has the marker m. Then the leader repeats an
// install because it did not get the answer to the first one. An error would make the leader
// repeat it for ever.
func (s *StateFile) isInstalled(m Marker) (same bool, err error) {
	if cur, ok := s.Marker(); ok && cur.Index == m.Index && cur.Term == m.Term {
		return true, nil
	}
	_, err = s.fileIfNewer(m)
	return false, err
}

func (s *StateFile) notifyInstall(m Marker) error {
	if s.onInstall == nil {
		return nil
	}
	return s.onInstall(m)
}

// adoptReceived checks a received file and writes this disk's id into it. It returns its head and its parts.
func (s *StateFile) adoptReceived(path string, m Marker) (*shoalpb.StateHead, []Part, error) {
	var problem error
	h, parts := checkState(path, "", s.group, func(p string) {
		if problem == nil {
			problem = errors.New("received file: " + p)
		}
	})
	if problem != nil {
		return nil, nil, problem
	}
	got := h.Marker
	if got == nil || got.Index != m.Index || got.Term != m.Term {
		return nil, nil, fmt.Errorf("received file is at %d-%d", got.GetIndex(), got.GetTerm())
	}
	if _, err := decodeMarker(got); err != nil {
		return nil, nil, fmt.Errorf("received file: %w", err)
	}
	f, err := durable.Open(path, s.dir.health, s.dir.opt.OpenFile)
	if err != nil {
		return nil, nil, err
	}
	h.Disk = s.dir.disk
	err = f.Update(func(tx *bolt.Tx) error { return putStateHead(tx, h) })
	return h, parts, errors.Join(err, f.Close())
}

// swap closes the current file and renames the new one to its name. Readers wait meanwhile. If swap
// fails, the disk is no longer used.
func (s *StateFile) swap(path string, h *shoalpb.StateHead) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.dir.CheckPlace(); err != nil {
		return err
	}
	s.dir.place.Unwatch(stateName(s.group))
	defer s.dir.place.Watch(stateName(s.group))
	err := s.file.Close()
	if err == nil {
		err = durable.Rename(path, s.path)
	}
	if err == nil {
		err = s.openChecked(h)
	}
	if err != nil {
		return s.dir.health.Fail(err)
	}
	return nil
}

// split is called when tx has changed so much that one transaction would take too much memory. The
// checkpoint then continues in a new file, in several transactions. When it is complete, the new
// file replaces the state file, so a crash leaves one of the two.
func (t *stateTx) split() error {
	if t.file != t.s.file {
		if err := t.file.Commit(t.tx); err != nil {
			return err
		}
		t.s.dir.opt.step("checkpoint continued")
		return t.begin()
	}
	size, free := t.file.Usage()
	if part := int(size-free) / 4; t.changedBytes() <= part {
		t.limit = part
		return nil
	}
	if disk, err := FreeBytes(t.s.dir.path); err != nil || disk < 2*(size-free) {
		t.limit = math.MaxInt // one transaction needs less space on the disk
		return nil
	}
	return t.moveToNewFile()
}

// moveToNewFile copies what tx sees to a new file, and continues there.
func (t *stateTx) moveToNewFile() error {
	d := t.s.dir
	to, err := durable.OpenCopy(durable.TempName(t.s.path, durable.TmpInfix), d.health, d.opt.OpenFile)
	if err != nil {
		return err
	}
	c := copier{ctx: context.Background(), to: to, step: d.opt.step}
	err = t.tx.ForEach(c.bucket)
	_ = t.tx.Rollback()
	t.file, t.limit = to, t.s.maxTxBytes/4
	if err != nil {
		return err
	}
	return t.begin()
}

// begin begins a transaction of t.file.
func (t *stateTx) begin() (err error) {
	t.tx, err = t.file.Begin()
	t.open, t.buf, t.used = make(map[string]*stateBucket), nil, 0
	return err
}

// replace puts the new file in place. h is its head. Like an install, it waits for readers.
func (t *stateTx) replace(h *shoalpb.StateHead) error {
	if err := t.file.Close(); err != nil {
		return t.s.dir.health.CopyFailed(err)
	}
	t.s.dir.opt.step("checkpoint before rename")
	return t.s.swap(t.file.Path, h)
}

// discard removes the transaction and the new file of a failed checkpoint, and the parts that are not needed.
func (t *stateTx) discard() {
	defer t.s.parts.release(t.spools.sealed)
	if t.tx != nil {
		_ = t.tx.Rollback()
	}
	if t.file != t.s.file {
		_ = t.file.Close()
		_ = os.Remove(t.file.Path)
	}
}
