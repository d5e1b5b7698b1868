package storage

import (
	"context"
	"fmt"
	"os"

	bolt "go.etcd.io/bbolt"

	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage/durable"
)

// Compact returns free pages to the file system. It copies all rows into a new file, which
// then replaces this one like an installed file. The copy needs about as much space as the
// pages in use, which is size minus free of Usage. If the disk has less space, only the copy
// fails.
//
// Readers and checkpoints continue while the rows are copied. If readers have to wait because of that,
// Compact ends and returns ErrInTheWay: see cancelWhenBlocking. Close waits until ctx ends. A crash
// leaves one of the two files, and both have the same contents.
func (s *StateFile) Compact(ctx context.Context) error {
	path := durable.TempName(s.path, durable.TmpInfix)
	var h *shoalpb.StateHead
	err := s.runYielding(ctx, func(ctx context.Context) (err error) {
		h, err = s.copyRows(ctx, path)
		return err
	})
	if err == nil {
		err = s.replace(path, h)
	}
	if err != nil {
		_ = os.Remove(path)
		return fmt.Errorf("compact state of group %d: %w", s.group, err)
	}
	return nil
}

// replace puts the copy in place of the current file, unless there was a checkpoint since the
// copy.
func (s *StateFile) replace(path string, h *shoalpb.StateHead) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.mu.RLock()
	closed := s.closed
	s.mu.RUnlock()
	if closed {
		return ErrClosed
	}
	if m, _ := s.Marker(); m.Index != h.Marker.GetIndex() {
		return ErrMovedOn
	}
	if !s.copies.TryLock() {
		return ErrMovedOn // the caller tries again later, as after a checkpoint
	}
	defer s.copies.Unlock()
	if err := s.swap(path, h); err != nil {
		return err
	}
	s.dir.opt.step("compact after rename")
	return nil
}

// copyRows creates a durable file at path with the rows of one moment. It returns the head of
// the file.
func (s *StateFile) copyRows(ctx context.Context, path string) (h *shoalpb.StateHead, err error) {
	f, err := durable.OpenCopy(path, s.dir.health, s.dir.opt.OpenFile)
	if err != nil {
		return nil, err
	}
	c := copier{ctx: ctx, to: f, step: s.dir.opt.step}
	err = s.view(func(tx *bolt.Tx) error {
		if h, err = s.headIn(tx); err != nil {
			return err
		}
		return tx.ForEach(c.bucket)
	})
	if err == nil {
		err = c.update(func(tx *bolt.Tx) error { return putStateHead(tx, h) })
	}
	if cerr := f.Close(); err == nil && cerr != nil {
		err = s.dir.health.CopyFailed(cerr)
	}
	return h, err
}

// copier writes rows into a new file.
type copier struct {
	ctx  context.Context
	to   *durable.File
	step func(string)
}

func (c *copier) update(fn func(*bolt.Tx) error) error {
	err := c.to.Update(fn)
	c.step("compact copied")
	return err
}

// bucket copies one bucket in transactions of about compactBatchBytes, because everything
// that is not yet committed is in memory. It skips the head, which contains the number of the
// last transaction and is written at the end.
func (c *copier) bucket(name []byte, from *bolt.Bucket) error {
	if string(name) == string(headKey) {
		return nil
	}
	cursor := from.Cursor()
	for k, v := cursor.First(); k != nil; {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		err := c.update(func(tx *bolt.Tx) error {
			to, err := tx.CreateBucketIfNotExists(name)
			if err != nil {
				return err
			}
			to.FillPercent = stateFill
			for size := 0; k != nil && size < compactBatchBytes; k, v = cursor.Next() {
				if err := to.Put(k, v); err != nil {
					return err
				}
				size += len(k) + len(v)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
