package durable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"sync"

	"github.com/shoalmq/shoal/storage/internal/fsync"
)

// Segments is an endless log of commits in one file. The file begins with a head, which says where
// reading begins and how far it must get. Slots of equal size follow, each with the number of its
// segment in front. A segment that is no longer needed is used again under a higher number. So
// writing a commit allocates no blocks in the file system, and making it durable takes one flush of
// the disk and no change of the file's metadata.
//
// A position counts the bytes of the log since its creation, and a commit may go on in the next
// segment. What commits contain is up to the caller.
//
// These rules make the log safe:
//
//   - A commit is written only when the one before it is durable. So if a commit cannot be read and
//     a whole commit begins after it, that is damage, and opening fails. Otherwise it is the
//     remainder of a commit that a crash interrupted and that nobody has been told of; it is
//     overwritten.
//   - When a commit is durable, and before it is reported, its end is written to the head. A log that
//     ends earlier is damaged. The next commit, or Seal, makes the head durable: only a loss of power
//     before that leaves the last commit without this protection.
//   - All checksums cover the disk's id and the position or number, and positions only rise. So what
//     a segment contained before is never taken for a commit.
//   - A commit that was cut short leaves its remainder in the file. No other commit begins in it, so
//     nothing of it is taken for one after the next commit has overwritten its beginning.
//   - The head names only commits that were durable before it was written. So the old and the new
//     head are both right. The segments before it are used again only when it is durable.
//   - What was read is made durable before the first commit: after the end of a process it may still
//     be only in the page cache.
//   - Every other small commit may become durable in the head first: see segments_head.go.
//
// One goroutine at a time may call the methods that write. ReadAt, Usage and Path are safe for
// concurrent use.
type Segments struct {
	path         string
	salt         uint32 // checksum of the disk's id
	disk         string
	segmentBytes int64 // how many bytes of the log a segment holds
	f            *os.File
	health       *Health

	next      int64 // where the next commit begins
	last      int64 // where the last one begins
	from      int64 // where reading begins
	savedFrom int64 // where reading begins according to the file
	end       int64 // how far the log went according to the file when it was read; 0 if it does not say
	oldest    int64 // number of the oldest segment in use
	sealed    bool
	head      [PageBytes]byte // memory for writeHead
	readErr   error           // why load could not read a part of the file

	headMayHold bool       // set by AllowCommitsInHead
	headIsDirty bool       // the next flush will write the head
	held        heldCommit // what load has found in the head; empty after Start

	mu    sync.RWMutex
	slots map[int64]int64 // by segment number: its slot in the file
	free  []int64         // slots that can be reused
}

const (
	// CommitHeader is how many bytes are in front of each commit:
	//
	//	mark 4, checksum of the position and what follows 4, length 8, checksum of the body 4, unused 4
	CommitHeader = 24
	commitMagic  = 0x746d6d63
	commitAlign  = 8

	segmentMagic = 0x676d6573
	numberBytes  = 16
)

var zeros [64 << 10]byte

var errNoSegment = errors.New("missing")

// NewSegments makes a file at path whose first commit has the given body. room is the size of a
// segment, a multiple of PageBytes.
func NewSegments(path, disk string, room int64, h *Health, open OpenFunc, body []byte) error {
	f, err := open(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	s := newSegments(path, f)
	s.disk, s.salt, s.segmentBytes, s.health = disk, Checksum([]byte(disk)), room, h
	s.savedFrom = -1
	err = s.write(append(make([]byte, CommitHeader), body...))
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}

func newSegments(path string, f *os.File) *Segments {
	return &Segments{path: path, f: f, last: -1, slots: make(map[int64]int64)}
}

// ReadSegments reads all commits from where reading begins, and calls visit with the position and
// body of each; body is valid only during the call. It changes nothing. disk is the disk id that
// the file must have, "" for any. The error is a *BadDiskError if the file is damaged, or visit
// returns an error. The caller closes the result, or calls Start to write to it.
func ReadSegments(path, disk string, visit func(at int64, body []byte) error) (*Segments, error) {
	f, err := openToRead(path)
	if err != nil {
		return nil, err
	}
	s := newSegments(path, f)
	if err := s.load(disk, visit); err != nil {
		_ = f.Close()
		return nil, BadDisk(path, "%v", err)
	}
	return s, nil
}

func (s *Segments) load(disk string, visit func(at int64, body []byte) error) error {
	if err := s.readHead(disk); err != nil {
		return err
	}
	if err := s.readNumbers(); err != nil {
		return err
	}
	var buf []byte
	for s.next = s.from; ; {
		length, ok := s.readCommit(s.next, &buf)
		if !ok || length == 0 {
			break
		}
		if err := visit(s.next+CommitHeader, buf); err != nil {
			return fmt.Errorf("commit at %d: %w", s.next, err)
		}
		s.last, s.next = s.next, nextCommitAt(s.next, length)
	}
	if s.last < 0 {
		return fmt.Errorf("the first commit, at %d, is damaged", s.from)
	}
	if at := s.findCommitAfter(s.next); at > 0 {
		return fmt.Errorf("the commit at %d is damaged, although a later one at %d is intact", s.next, at)
	}
	if s.readErr != nil { // there may be commits
		return s.readErr
	}
	if s.next < s.end {
		return fmt.Errorf("the end of the log is lost: commits up to position %d were written, but it can be read only up to %d", s.end, s.next)
	}
	return nil
}

// nextCommitAt returns the position of the commit that follows the one at a position.
func nextCommitAt(at, length int64) int64 {
	return (at + CommitHeader + length + commitAlign - 1) &^ (commitAlign - 1)
}

// Start opens the file for writing, and makes it at least size bytes long.
func (s *Segments) Start(h *Health, open OpenFunc, size int64) error {
	f, err := open(s.path, os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	_ = s.f.Close() // it was only read
	s.f, s.health = f, h
	// If a crash interrupted grow, the file ends with a partial slot. It may carry a segment number
	// that another slot gets now, so it must not reappear when the file grows again.
	if err := f.Truncate(s.size()); err != nil {
		return err
	}
	for s.size() < size {
		place, err := s.grow(0)
		if err != nil {
			return err
		}
		s.free = append(s.free, place)
	}
	if err := s.placeHeld(); err != nil {
		return err
	}
	if err := s.flush(); err != nil {
		return err
	}
	return s.writeHead(s.savedFrom) // every commit that was read now counts, even an unacknowledged one
}

// flush makes all writes durable.
func (s *Segments) flush() error {
	s.headIsDirty = false
	s.health.notifySync(filepath.Base(s.path))
	return fsync.With(s.path, s.f, func() error { return syncData(s.f) })
}

// Next returns where the body of the next commit will be. first reports that it will be the first
// commit that begins in its segment: reading may begin only at such a commit.
func (s *Segments) Next() (at int64, first bool) {
	return s.next + CommitHeader, s.last < 0 || s.next/s.segmentBytes != s.last/s.segmentBytes
}

// Keep says that reading may begin at the commit whose body is at the given position. What is
// before it is overwritten after the next commit.
func (s *Segments) Keep(at int64) { s.from = at - CommitHeader }

// Used returns how many bytes of the log cannot be overwritten yet.
func (s *Segments) Used() int64 { return s.next - s.from }

// Commit writes a commit, and returns when it is durable. b has CommitHeader unused bytes and then
// the body, which is not empty. An error ends the use of the disk.
func (s *Segments) Commit(b []byte) error {
	if err := s.health.Check(); err != nil {
		return err
	}
	if err := s.write(b); err != nil {
		return s.health.Fail(fmt.Errorf("write %s: %w", s.path, err))
	}
	return nil
}

func (s *Segments) write(b []byte) error {
	end := nextCommitAt(s.next, int64(len(b)-CommitHeader))
	s.putHeader(b, s.next)
	if s.fitsHead(len(b)) {
		return s.writeThroughHead(b, end)
	}
	if s.savedFrom != s.from {
		if err := s.writeHead(s.from); err != nil {
			return err
		}
	}
	if err := s.writeInPlace(b); err != nil {
		return err
	}
	if err := s.flush(); err != nil {
		return err
	}
	s.advance(end)
	s.headIsDirty = true
	return s.writeHead(s.from)
}

// writeInPlace writes the next commit at its position, and zeros up to the end of the page. The system need not read
// a page from the disk if all of it is written.
func (s *Segments) writeInPlace(b []byte) error {
	return s.writeAt(append(b, zeros[:-(s.next+int64(len(b)))&(PageBytes-1)]...), s.next)
}

// advance notes that the next commit, and the head's record of where reading begins, are durable.
func (s *Segments) advance(end int64) {
	s.last, s.next, s.savedFrom, s.sealed = s.next, end, s.from, false
	s.release()
}

// release frees the slots of the segments that the durable head no longer needs.
func (s *Segments) release() {
	if s.oldest == s.savedFrom/s.segmentBytes {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; s.oldest < s.savedFrom/s.segmentBytes; s.oldest++ {
		s.free = append(s.free, s.slots[s.oldest])
		delete(s.slots, s.oldest)
	}
}

// Seal makes the head durable, unless it is already. Call it when no commit is expected soon.
func (s *Segments) Seal() error { return s.seal(true) }

// seal writes an empty commit, which the next commit overwrites. It saves load from searching the
// free segments for later commits.
func (s *Segments) seal(flush bool) error {
	if s.sealed {
		return nil
	}
	if err := s.health.Check(); err != nil {
		return err
	}
	var b [CommitHeader]byte
	s.putHeader(b[:], s.next)
	err := s.writeAt(b[:], s.next)
	if err == nil && flush {
		err = s.flush()
	}
	if err != nil {
		return s.health.Fail(fmt.Errorf("write %s: %w", s.path, err))
	}
	s.sealed = true
	return nil
}

// Close closes the file. It does not wait for the disk.
func (s *Segments) Close() error {
	if s.health != nil {
		_ = s.seal(false) // health remembers a failure
	}
	return s.f.Close()
}

// Path returns the file's path.
func (s *Segments) Path() string { return s.path }

// Usage returns the size of the file, and how much of it is free, in bytes.
func (s *Segments) Usage() (size, free uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return uint64(s.size()), uint64(int64(len(s.free)) * s.segmentBytes)
}

// size returns the size of the file. The caller holds mu, or is the writer.
func (s *Segments) size() int64 {
	return PageBytes + int64(len(s.slots)+len(s.free))*(s.segmentBytes+PageBytes)
}

// offset returns where in the file the contents of a segment begin.
func (s *Segments) offset(place int64) int64 {
	return PageBytes + place*(s.segmentBytes+PageBytes) + PageBytes
}

// ReadAt reads from a position of the log. The caller knows that it is still needed, or checks what
// it has read.
func (s *Segments) ReadAt(b []byte, at int64) error {
	return s.forEachSegment(b, at, func(b []byte, number, off int64) error {
		s.mu.RLock()
		place, ok := s.slots[number]
		s.mu.RUnlock()
		if !ok {
			return fmt.Errorf("segment %d: %w", number, errNoSegment)
		}
		_, err := s.f.ReadAt(b, s.offset(place)+off)
		s.held.overlay(b, number*s.segmentBytes+off)
		return err
	})
}

// read is ReadAt for load: ok is false if the log does not go so far, or the disk has failed.
func (s *Segments) read(b []byte, at int64) (ok bool) {
	err := s.ReadAt(b, at)
	if err != nil && !errors.Is(err, errNoSegment) {
		s.readErr = err
	}
	return err == nil
}

func (s *Segments) writeAt(b []byte, at int64) error {
	return s.forEachSegment(b, at, func(b []byte, number, off int64) error {
		place, ok := s.slots[number]
		if !ok {
			var err error
			if place, err = s.assignSlot(number, off+int64(len(b))); err != nil {
				return err
			}
		}
		_, err := s.f.WriteAt(b, s.offset(place)+off)
		return err
	})
}

// forEachSegment calls do for the part of b in each segment.
func (s *Segments) forEachSegment(b []byte, at int64, do func(b []byte, number, off int64) error) error {
	for len(b) > 0 {
		off := at % s.segmentBytes
		n := min(int64(len(b)), s.segmentBytes-off)
		if err := do(b[:n], at/s.segmentBytes, off); err != nil {
			return err
		}
		b, at = b[n:], at+n
	}
	return nil
}

// assignSlot gives a segment a slot in the file. The caller writes its first bytes, up to written.
func (s *Segments) assignSlot(number, written int64) (place int64, err error) {
	rest := s.free
	if n := len(rest); n > 0 {
		place, rest = rest[n-1], rest[:n-1]
	} else if place, err = s.grow(PageBytes + written); err != nil {
		return 0, err
	}
	b := make([]byte, PageBytes) // a whole page: see write
	binary.LittleEndian.PutUint32(b, segmentMagic)
	binary.LittleEndian.PutUint64(b[8:], uint64(number))
	binary.LittleEndian.PutUint32(b[4:], s.checksum(place, b[8:numberBytes]))
	if _, err := s.f.WriteAt(b, s.offset(place)-PageBytes); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free, s.slots[number] = rest, place
	return place, nil
}

// grow adds a slot at the end of the file. It writes zeros, because blocks that are only allocated
// cost a change of metadata at the first write. It leaves out the first bytes, which the caller writes.
func (s *Segments) grow(written int64) (place int64, err error) {
	place = int64(len(s.slots) + len(s.free))
	at := s.offset(place) - PageBytes + written
	for end := s.offset(place) + s.segmentBytes; at < end; {
		n, err := s.f.WriteAt(zeros[:min(int64(len(zeros)), end-at)], at)
		if err != nil {
			return 0, err
		}
		at += int64(n)
	}
	return place, nil
}

// checksum returns the checksum of b at a position or slot.
func (s *Segments) checksum(at int64, b []byte) uint32 {
	var where [8]byte
	binary.LittleEndian.PutUint64(where[:], uint64(at))
	return crc32.Update(crc32.Update(s.salt, castagnoli, where[:]), castagnoli, b)
}

func (s *Segments) putHeader(b []byte, at int64) {
	binary.LittleEndian.PutUint32(b, commitMagic)
	binary.LittleEndian.PutUint64(b[8:], uint64(len(b)-CommitHeader))
	binary.LittleEndian.PutUint32(b[16:], Checksum(b[CommitHeader:]))
	binary.LittleEndian.PutUint32(b[20:], 0)
	binary.LittleEndian.PutUint32(b[4:], s.checksum(at, b[8:CommitHeader]))
}

// readHeader reads the header of a commit. ok is false if none is at the position.
func (s *Segments) readHeader(at int64) (length int64, sum uint32, ok bool) {
	var b [CommitHeader]byte
	if !s.read(b[:], at) {
		return 0, 0, false
	}
	return s.parseHeader(b[:], at)
}

func (s *Segments) parseHeader(b []byte, at int64) (length int64, sum uint32, ok bool) {
	if binary.LittleEndian.Uint32(b) != commitMagic || binary.LittleEndian.Uint32(b[4:]) != s.checksum(at, b[8:CommitHeader]) {
		return 0, 0, false
	}
	return int64(binary.LittleEndian.Uint64(b[8:])), binary.LittleEndian.Uint32(b[16:]), true
}

// readCommit reads the body of a commit into buf. ok is false if it is not whole.
func (s *Segments) readCommit(at int64, buf *[]byte) (length int64, ok bool) {
	length, sum, ok := s.readHeader(at)
	if !ok || length < 0 || length > int64(len(s.slots))*s.segmentBytes {
		return 0, false
	}
	if int64(cap(*buf)) < length {
		*buf = make([]byte, length)
	}
	*buf = (*buf)[:length]
	return length, s.read(*buf, at+CommitHeader) && Checksum(*buf) == sum
}

// findCommitAfter returns the position of a commit that begins after the given one, or 0.
func (s *Segments) findCommitAfter(at int64) int64 {
	b := make([]byte, s.segmentBytes)
	for number := range s.slots {
		if found := s.findCommitIn(number, at, b); found > 0 {
			return found
		}
	}
	if length, _, ok := s.readHeader(at); ok && length == 0 { // the seal
		return 0
	}
	// A segment whose number the disk has lost seems to be free.
	missing := at / s.segmentBytes
	for _, there := s.slots[missing]; there; _, there = s.slots[missing] {
		missing++
	}
	defer delete(s.slots, missing)
	for _, place := range s.free {
		s.slots[missing] = place
		if found := s.findCommitIn(missing, at, b); found > 0 {
			return found
		}
	}
	return 0
}

// findCommitIn is findCommitAfter for one segment. b has the size of a segment.
func (s *Segments) findCommitIn(number, at int64, b []byte) int64 {
	begin := number * s.segmentBytes
	if begin+s.segmentBytes <= at || !s.read(b, begin) {
		return 0
	}
	for off := max(0, at+commitAlign-begin); off < s.segmentBytes; off += commitAlign {
		if binary.LittleEndian.Uint32(b[off:]) != commitMagic {
			continue
		}
		if _, _, ok := s.readHeader(begin + off); ok {
			return begin + off
		}
	}
	return 0
}

// readNumbers finds out which segment is in which slot.
func (s *Segments) readNumbers() error {
	info, err := s.f.Stat()
	if err != nil {
		return err
	}
	b := make([]byte, numberBytes)
	for place := int64(0); s.offset(place)+s.segmentBytes <= info.Size(); place++ {
		if _, err := s.f.ReadAt(b, s.offset(place)-PageBytes); err != nil {
			return fmt.Errorf("segment at position %d of the file: %w", place, err)
		}
		number := int64(binary.LittleEndian.Uint64(b[8:]))
		switch {
		case string(b) == string(zeros[:numberBytes]): // never used
			s.free = append(s.free, place)
		case binary.LittleEndian.Uint32(b) != segmentMagic || binary.LittleEndian.Uint32(b[4:]) != s.checksum(place, b[8:]):
			return fmt.Errorf("the number of the segment at position %d of the file is damaged", place)
		case number < s.oldest:
			s.free = append(s.free, place)
		default:
			if other, taken := s.slots[number]; taken {
				return fmt.Errorf("positions %d and %d of the file both hold segment %d", other, place, number)
			}
			s.slots[number] = place
		}
	}
	return nil
}
