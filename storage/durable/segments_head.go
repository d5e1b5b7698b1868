package durable

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// This file has the head of Segments, which is the first page of the file.
//
// A commit is recorded in two distant places, so that the loss of one is noticed. The second is written after the flush.
// If that were always the head, each flush would write two pages. So small commits take turns:
//
//	commit    before its flush    after it
//	n         in place            its end, in the head
//	n+1       in the head         in place
//
// Each flush then finds one dirty page. The head holds commit n+1 until n+3 replaces it, and by then the flush of n+2
// has made its place durable. A torn copy in the head is ignored: either it was never reported, or it is in place.

const (
	headMagic   = 0x676f6c73
	headVersion = 1
	// headEnd is where the head has the end of the log: checksum 4, position 8. It is in the same
	// sector as the rest, so it cannot be lost alone. Release 0.2.0 ignores it, and writes zeros.
	headEnd = 500
	// headHeld is where the head may hold a commit: position 8, and the commit with its header.
	headHeld     = 512
	maxHeldBytes = PageBytes - headHeld - 8
)

// heldCommit is a commit that the head holds. Its place in the log may be torn or empty.
type heldCommit struct {
	at    int64
	bytes []byte
}

// overlay replaces the bytes of the commit in b, which was read at a position of the log.
func (h heldCommit) overlay(b []byte, at int64) {
	if from := max(at, h.at); from < min(at+int64(len(b)), h.at+int64(len(h.bytes))) {
		copy(b[from-at:], h.bytes[from-h.at:])
	}
}

// AllowCommitsInHead halves the bytes that small commits write to the disk. Releases up to 0.3.0 would overlook such a
// commit after a loss of power, so they must not open the file any more.
func (s *Segments) AllowCommitsInHead() { s.headMayHold = true }

// fitsHead reports whether the next commit, of so many bytes, should become durable in the head. It must lie in the
// segment of the last one, whose slot is durable.
func (s *Segments) fitsHead(bytes int) bool {
	return s.headMayHold && s.headIsDirty && bytes <= maxHeldBytes &&
		s.last/s.segmentBytes == (s.next+int64(bytes)-1)/s.segmentBytes
}

// writeThroughHead makes the next commit durable in the head, and then writes it in place.
func (s *Segments) writeThroughHead(b []byte, end int64) error {
	binary.LittleEndian.PutUint64(s.head[headHeld:], uint64(s.next))
	copy(s.head[headHeld+8:], b)
	if err := s.writeHead(s.from); err != nil {
		return err
	}
	if err := s.flush(); err != nil {
		return err
	}
	if err := s.writeInPlace(b); err != nil {
		return err
	}
	s.advance(end)
	return nil
}

// parseHeld returns the commit in b, if it is whole.
func (s *Segments) parseHeld(b []byte) heldCommit {
	at, b := int64(binary.LittleEndian.Uint64(b)), b[8:]
	length, sum, ok := s.parseHeader(b, at)
	if !ok || at < 0 || length <= 0 || length > int64(len(b)-CommitHeader) || Checksum(b[CommitHeader:][:length]) != sum {
		return heldCommit{}
	}
	return heldCommit{at, b[:CommitHeader+length]}
}

// placeHeld writes the commit that load has found in the head to its place, unless the log no longer has it.
func (s *Segments) placeHeld() error {
	h := s.held
	s.held = heldCommit{}
	if h.at < s.from || h.at >= s.next {
		return nil
	}
	return s.writeAt(h.bytes, h.at)
}

// writeHead writes that the log goes from a position to s.next. All of that must be durable.
func (s *Segments) writeHead(from int64) error {
	b := binary.LittleEndian.AppendUint32(s.head[:0], headMagic)
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint32(b, headVersion)
	b = binary.LittleEndian.AppendUint64(b, uint64(s.segmentBytes))
	b = binary.LittleEndian.AppendUint64(b, uint64(from))
	b = append(b, byte(len(s.disk)))
	b = append(b, s.disk...)
	binary.LittleEndian.PutUint32(b[4:], Checksum(b[8:]))
	binary.LittleEndian.PutUint64(s.head[headEnd+4:], uint64(s.next))
	binary.LittleEndian.PutUint32(s.head[headEnd:], s.checksum(headEnd, s.head[headEnd+4:headEnd+12]))
	_, err := s.f.WriteAt(s.head[:], 0)
	return err
}

func (s *Segments) readHead(disk string) error {
	b := make([]byte, PageBytes)
	if _, err := s.f.ReadAt(b, 0); err != nil {
		return fmt.Errorf("head: %w", err)
	}
	const fixed = 29
	end := fixed + int(b[fixed-1])
	switch {
	case binary.LittleEndian.Uint32(b) != headMagic || binary.LittleEndian.Uint32(b[4:]) != Checksum(b[8:end]):
		return fmt.Errorf("the head is damaged")
	case binary.LittleEndian.Uint32(b[8:]) != headVersion:
		return fmt.Errorf("has version %d, this program knows %d", binary.LittleEndian.Uint32(b[8:]), headVersion)
	}
	s.segmentBytes, s.from = int64(binary.LittleEndian.Uint64(b[12:])), int64(binary.LittleEndian.Uint64(b[20:]))
	s.disk = string(b[fixed:end])
	s.salt = Checksum([]byte(s.disk))
	if disk != "" && disk != s.disk {
		return fmt.Errorf("belongs to disk %s, not %s", s.disk, disk)
	}
	if s.segmentBytes < PageBytes || s.segmentBytes%PageBytes != 0 || s.from < 0 {
		return fmt.Errorf("segments of %d bytes, from %d", s.segmentBytes, s.from)
	}
	if field := b[headEnd : headEnd+12]; string(field) != string(zeros[:len(field)]) {
		if binary.LittleEndian.Uint32(field) != s.checksum(headEnd, field[4:]) {
			return errors.New("the head is damaged")
		}
		s.end = int64(binary.LittleEndian.Uint64(field[4:]))
	}
	s.savedFrom, s.oldest = s.from, s.from/s.segmentBytes
	s.held = s.parseHeld(b[headHeld:])
	return nil
}
