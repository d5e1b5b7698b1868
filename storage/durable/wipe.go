package durable

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	bolt "go.etcd.io/bbolt"
)

// Deleted data stays in a file until its place is used again. This file overwrites such places with zeros, in small steps, so that
// other writes need not wait for long.

// wipePages is how many pages of a bbolt file one step looks at.
const wipePages = 1024

// ErrReaders means that a reader may still use pages that were freed since it began.
var ErrReaders = errors.New("the file is being read")

// Wipe overwrites the unused pages among some from a page on, and returns where to go on, or 0 at the end of the file. The
// caller is the only writer meanwhile.
func (f *File) Wipe(from int) (next int, err error) {
	// Pages are pending until a write transaction begins without such a reader, and bbolt counts them when that ends.
	tx, err := f.Begin()
	if err != nil {
		return from, err
	}
	if _ = tx.Rollback(); f.db.Stats().PendingPageN > 0 {
		return from, ErrReaders
	}
	if tx, err = f.Begin(); err != nil {
		return from, err
	}
	defer func() { _ = tx.Rollback() }()
	wiped := false
	if err = f.Do(func() (err error) {
		next, wiped, err = f.wipeUnused(tx, from)
		return err
	}); err != nil {
		return from, f.fail(fmt.Errorf("write %s: %w", f.Path, err))
	}
	if wiped {
		err = f.Sync()
	}
	return next, err
}

func (f *File) wipeUnused(tx *bolt.Tx, from int) (next int, wiped bool, err error) {
	b := make([]byte, PageBytes)
	for next = from; next < from+wipePages; next++ {
		page, err := tx.Page(next) // nil behind the last one, where a commit that was cut short may have written
		if err != nil {
			return 0, false, err
		}
		if page != nil && page.Type != "free" {
			continue
		}
		n, err := f.file.ReadAt(b, int64(next)*PageBytes)
		if n == 0 && err == io.EOF {
			return 0, wiped, nil
		}
		if (err == nil || err == io.EOF) && !bytes.Equal(b[:n], zeros[:n]) {
			wiped = true
			_, err = f.file.WriteAt(zeros[:n], int64(next)*PageBytes)
		}
		if err != nil && err != io.EOF {
			return 0, false, err
		}
	}
	return next, wiped, nil
}

// NextSegment returns the position at which the segment begins that follows the one of the next commit.
func (s *Segments) NextSegment() int64 { return (s.next/s.segmentBytes + 1) * s.segmentBytes }

// Needs reports whether a segment before a position cannot be overwritten yet.
func (s *Segments) Needs(before int64) bool { return s.savedFrom < before }

// FreeSlots returns the slots that hold no segment now.
func (s *Segments) FreeSlots() []int64 { return slices.Clone(s.free) }

// WipeSlot overwrites one of FreeSlots, unless it holds a segment again.
func (s *Segments) WipeSlot(place int64) error {
	if !slices.Contains(s.free, place) {
		return nil
	}
	return s.wipe(s.offset(place), s.offset(place)+s.segmentBytes)
}

// WipeEnds overwrites what earlier use has left behind the last commit, and in the head.
func (s *Segments) WipeEnds() error {
	var from, to int64
	if place, has := s.slots[s.next/s.segmentBytes]; has {
		from, to = s.offset(place)+s.next%s.segmentBytes, s.offset(place)+s.segmentBytes
	}
	s.sealed = false
	if err := s.wipe(from, to); err != nil { // its flush also makes a commit of the head durable in its place
		return err
	}
	clear(s.head[headHeld:])
	return s.wipe(headHeld, PageBytes)
}

// wipe durably overwrites a range of the file.
func (s *Segments) wipe(from, to int64) error {
	err := s.health.Check()
	if err != nil {
		return err
	}
	for ; from < to && err == nil; from += int64(len(zeros)) {
		_, err = s.f.WriteAt(zeros[:min(int64(len(zeros)), to-from)], from)
	}
	if err == nil {
		err = s.flush()
	}
	if err != nil {
		return s.health.Fail(fmt.Errorf("write %s: %w", s.path, err))
	}
	return nil
}
