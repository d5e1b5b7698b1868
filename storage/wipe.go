package storage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/shoalmq/shoal/storage/durable"
)

// This file overwrites what was deleted, so that no file has it any more.

// ErrCopied means that a backup or another node still needs an earlier state.
var ErrCopied = errors.New("a backup or another node still needs an earlier state")

const (
	// A wipe looks again after readerPause whether readers have left a file, and gives up after maxReaderPauses in a row.
	readerPause     = 5 * time.Millisecond
	maxReaderPauses = 200
)

// wipeStep takes the next step of a wipe.
type wipeStep func() (done bool, err error)

func runWipe(ctx context.Context, step wipeStep) error {
	for pauses := 0; ctx.Err() == nil; {
		switch done, err := step(); {
		case errors.Is(err, durable.ErrReaders) && pauses < maxReaderPauses:
			pauses++
			time.Sleep(readerPause)
		case errors.Is(err, durable.ErrReaders):
			return ErrCopied
		case done || err != nil:
			return err
		default:
			pauses = 0
		}
	}
	return ctx.Err()
}

// Wipe leaves nothing in the state's files that its last checkpoint does not have. Checkpoints go on meanwhile.
func (s *StateFile) Wipe(ctx context.Context) error {
	for s.parts.RemoveGarbage() {
	}
	if s.PartUsage().OtherBytes > 0 {
		return ErrCopied
	}
	page, installs := 0, s.Installs()
	err := runWipe(ctx, func() (done bool, err error) {
		s.writeMu.Lock()
		defer s.writeMu.Unlock()
		s.mu.RLock()
		defer s.mu.RUnlock()
		if s.closed {
			return false, ErrClosed
		}
		if s.Installs() != installs {
			return false, ErrMovedOn
		}
		page, err = s.file.Wipe(page)
		return page == 0, err
	})
	if err != nil {
		return err
	}
	copies, err := s.dir.namesWith(stateName(s.group) + ".")
	if err == nil && len(copies) > 0 {
		return ErrCopied
	}
	return err
}

// Aside returns the paths of the subdirectories that MoveAside has made. Nothing wipes them.
func (d *Dir) Aside() ([]string, error) { return d.namesWith(asidePrefix) }

func (d *Dir) namesWith(prefix string) (paths []string, err error) {
	entries, err := os.ReadDir(d.path)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) {
			paths = append(paths, filepath.Join(d.path, e.Name()))
		}
	}
	return paths, err
}

// Wipe leaves nothing in the file of the entries that were deleted before the call. Commits go on meanwhile.
func (l *Log) Wipe(ctx context.Context) error {
	step := l.eng.wipe()
	err := runWipe(ctx, func() (done bool, err error) {
		o := &op{wipe: func() error {
			done, err = step()
			return err
		}}
		err = l.submit(o)
		return done, err
	})
	if err != nil {
		return fmt.Errorf("wipe the raft log: %w", err)
	}
	return nil
}

// takeWipeSteps runs those of ops, and returns the others.
func (l *Log) takeWipeSteps(ops []*op) []*op {
	return slices.DeleteFunc(ops, func(o *op) bool {
		if o.wipe == nil {
			return false
		}
		l.markBusy()
		o.err = o.wipe()
		l.busySince.Store(0)
		close(o.done)
		return true
	})
}

// wipe moves the entries into new segments, one span at a time, and then overwrites the free ones.
func (s *segLog) wipe() wipeStep {
	var border int64
	var slots []int64
	isMoved := false
	return func() (bool, error) {
		if border == 0 {
			border = s.NextSegment()
		}
		switch {
		case s.Needs(border):
			return false, s.write(nil, border)
		case !isMoved:
			isMoved, slots = true, s.FreeSlots()
			return false, nil
		case len(slots) > 0:
			place := slots[0]
			slots = slots[1:]
			return false, s.WipeSlot(place)
		}
		return true, s.WipeEnds()
	}
}

// putFiller makes a commit go beyond a position, unless it does already. It writes entry 0, which no group holds.
func (c *segCommit) putFiller(to int64) {
	n := max(to-c.position(), 0)
	c.putUvarints(recordEntries, 0, 0, 1, uint64(n))
	c.buf = append(c.buf, make([]byte, n)...)
}

// wipe deletes the rows outside of each group's log, and then overwrites the free pages.
func (b *boltLog) wipe() wipeStep {
	page, isSwept := 0, false
	return func() (done bool, err error) {
		switch {
		case isSwept:
			page, err = b.Wipe(page)
			return page == 0, err
		case b.sweep():
			return false, b.commit(nil)
		}
		isSwept = true
		return false, b.update(b.trimFirstChunks)
	}
}

// trimFirstChunks deletes the entries that only wait for the rest of their chunk.
func (b *boltLog) trimFirstChunks(tx *bolt.Tx) error {
	for id, g := range b.groups {
		if g.head.last == 0 {
			continue
		}
		g.dirty = true
		if err := g.deleteRows(tx.Bucket(groupBucket(id)), g.head.first-g.head.first%chunkEntries, g.head.first); err != nil {
			return err
		}
	}
	return nil
}
