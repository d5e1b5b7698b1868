package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/shoalmq/shoal/storage/durable"
)

// Copy is a copy of a state file as of one checkpoint. It can be read for as long as it takes,
// and the state file does not grow because of that. The files of its parts are not copied, but stay
// until Close. Safe for concurrent use.
type Copy struct {
	stateReader
	// Index is the index of the last log entry that the copy contains.
	Index uint64
	held  *[]Part // a pointer, so that Copy is comparable
}

// ErrNoCheckpoint is returned for a state that has no checkpoint yet.
var ErrNoCheckpoint = errors.New("there is no checkpoint yet")

// Copy copies the last checkpoint to a temporary file. fixed is called once it is decided which
// checkpoint that is, before anything is written; bytes is the size of the copy. Copying takes
// no more than half of the time of one core and disk.
//
// Readers and checkpoints continue. The state file keeps all pages of the copied checkpoint
// meanwhile, so it grows by what is written. If readers have to wait because of the copy, its
// context ends and Copy returns ErrInTheWay: see cancelWhenBlocking.
func (s *StateFile) Copy(parent context.Context, fixed func(ctx context.Context, index uint64, bytes int64) error) (*Copy, error) {
	s.copies.RLock()
	defer s.copies.RUnlock()
	path := durable.TempName(s.path, durable.SendInfix)
	c := &Copy{stateReader: stateReader{group: s.group, path: path, parts: s.parts}, held: new([]Part)}
	err := s.runYielding(parent, func(ctx context.Context) (err error) {
		*c.held, err = s.viewHolding(func(tx *bolt.Tx) error {
			m, err := s.markerIn(tx)
			if err != nil {
				return err
			}
			if m == nil {
				return ErrNoCheckpoint
			}
			c.Index = m.Index
			if err := fixed(ctx, m.Index, tx.Size()); err != nil {
				return err
			}
			f, err := s.dir.inPlace(os.OpenFile)(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
			if err != nil {
				return err
			}
			_, err = tx.WriteTo(&throttledWriter{ctx: ctx, f: f})
			return errors.Join(err, f.Close())
		})
		return err
	})
	if err == nil {
		c.file, err = durable.Open(path, s.dir.health, s.dir.opt.OpenFile)
	}
	if err != nil {
		_ = os.Remove(path)
		s.parts.release(*c.held)
		return nil, fmt.Errorf("copy state of group %d: %w", s.group, err)
	}
	return c, nil
}

// runYielding calls fn, which reads the whole file in one transaction. If that blocks other users of
// the file, the context of fn is cancelled and runYielding returns ErrInTheWay.
func (s *StateFile) runYielding(parent context.Context, fn func(ctx context.Context) error) error {
	ctx, cancel := context.WithCancelCause(parent)
	var watch sync.WaitGroup
	watch.Go(func() { s.cancelWhenBlocking(ctx, cancel) })
	defer watch.Wait()
	defer cancel(nil)
	err := fn(ctx)
	if err != nil && ctx.Err() != nil { // bbolt does not wrap the error
		return context.Cause(ctx)
	}
	return err
}

// cancelWhenBlocking cancels a copy that blocks readers. Three things wait until no read
// transaction is left: an install, a large checkpoint, and a checkpoint that outgrows the reserved
// address space (see package durable). New readers queue behind them. So this function opens a read
// transaction periodically, and cancels the copy if that takes longer than maxReaderWait.
func (s *StateFile) cancelWhenBlocking(ctx context.Context, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(maxReaderWait)
	defer tick.Stop()
	for ctx.Err() == nil {
		late := time.AfterFunc(maxReaderWait, func() {
			cancel(ErrInTheWay)
			s.dir.opt.step("gave way")
		})
		_ = s.view(func(*bolt.Tx) error { return nil })
		late.Stop()
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// Close deletes the copy.
func (c *Copy) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil
	}
	c.closed = true
	c.parts.release(*c.held)
	return errors.Join(c.file.Close(), os.Remove(c.path))
}

// throttledWriter pauses after its writes for as long as they took.
type throttledWriter struct {
	ctx      context.Context
	f        *os.File
	pauseDue time.Duration
}

// minThrottlePause is the shortest pause. Shorter ones cost more than they save.
const minThrottlePause = time.Millisecond

func (w *throttledWriter) Write(b []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	begun := time.Now()
	n, err := w.f.Write(b)
	if w.pauseDue += time.Since(begun); err != nil || w.pauseDue < minThrottlePause {
		return n, err
	}
	rest := time.NewTimer(w.pauseDue)
	defer rest.Stop()
	w.pauseDue = 0
	select {
	case <-rest.C:
		return n, nil
	case <-w.ctx.Done():
		return n, w.ctx.Err()
	}
}

// WriteTo writes a copy of the file to w, which a sink of another SnapshotStore can install. It needs no space
// on this disk. Meanwhile the file cannot be replaced, so it is for the disks of stopped nodes.
func (s *StateFile) WriteTo(w io.Writer) (n int64, err error) {
	err = s.view(func(tx *bolt.Tx) error {
		n, err = tx.WriteTo(w)
		return err
	})
	return n, err
}
