// Package spool is an append-only log of messages inside a shard, for more messages than fit into memory. It keeps
// histories, and the tails of long queues. The package does no I/O itself: it hands finished blocks to package storage,
// which writes them to files called parts.
//
// A Spool numbers its records by offset, from 0. It grows at the end and is trimmed at its cursor. The newest records
// are the open part, whose blocks are in memory and in rows of the state file. Sealing it adds a row to the manifest,
// and the next checkpoint hands its blocks to Files. From then on only that row is in memory.
//
// A spool does not know what it is for. The shard's lock guards everything here. DESIGN.md has the reasons.
package spool

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
)

// Spool is a sequence of records.
type Spool struct {
	set         *Set
	id          uint64
	cursor, end uint64
	// byTopic: its files are sorted by topic (bytopic.go). Such a spool loses only whole parts.
	byTopic bool
	// These describe the records before the cursor in its sealed part or open block, which always has another message.
	takenBytes, takenSize, takenErased uint64
	sealed                             []*sealedPart
	open                               []*openBlock
	rewrites                           uint64

	// records, bytes and size are the sums from the cursor on. records leaves out tombstones. openBytes is the length of the open blocks.
	records, bytes, size, openBytes uint64
	statefile.Tracked
}

// sealedPart is a row of the manifest.
type sealedPart struct {
	Part
	spool   uint64
	byTopic bool
	// The part has blocks, or if it is restored a file, until a checkpoint has written it or it is removed.
	blocks []Block
	file   []byte
	// offered: a checkpoint has tried to write the part, so it may have a file.
	offered bool
	statefile.Tracked
}

// memory returns the length of the records that p has in memory.
func (p *sealedPart) memory() uint64 {
	if p.blocks != nil {
		return p.Bytes
	}
	return uint64(len(p.file))
}

// openBlock is a block of the open part. Its data only grows, so readers may keep a prefix.
type openBlock struct {
	Part
	spool uint64
	data  []byte
	statefile.Tracked
}

func (b *openBlock) block() Block { return Block{b.From, b.To, slices.Clip(b.data)} }

// ID returns the number of s, which no other spool of the shard has ever had.
func (s *Spool) ID() uint64 { return s.id }

// Cursor returns the offset of the oldest record, and End that of the next new one.
func (s *Spool) Cursor() uint64 { return s.cursor }
func (s *Spool) End() uint64    { return s.end }

// Len returns the number of messages, Bytes the encoded length of the records, and Size the sum of their Record.Size.
func (s *Spool) Len() int      { return int(s.records) }
func (s *Spool) Bytes() uint64 { return s.bytes }
func (s *Spool) Size() int     { return int(s.size) }

// Parts returns the number of sealed parts, and OpenBytes the length of the open part.
func (s *Spool) Parts() int        { return len(s.sealed) }
func (s *Spool) OpenBytes() uint64 { return s.openBytes }

// Front describes the sealed part or open block with the cursor. Its From, Bytes, Size and Erased leave out the records before
// the cursor. s must not be empty.
func (s *Spool) Front() Part {
	p := *s.front()
	p.From, p.Bytes, p.Size, p.Erased = s.cursor, p.Bytes-s.takenBytes, p.Size-s.takenSize, p.Erased-s.takenErased
	return p
}

func (s *Spool) front() *Part {
	switch {
	case len(s.sealed) > 0:
		return &s.sealed[0].Part
	case len(s.open) > 0:
		return &s.open[0].Part
	}
	return nil
}

// Sealed visits the sealed parts, which are read only. The first may begin before the cursor.
func (s *Spool) Sealed(yield func(*Part) bool) {
	for _, p := range s.sealed {
		if !yield(&p.Part) {
			return
		}
	}
}

// SealedEnd returns where the sealed records from the cursor on end, or have a gap. It looks no further than
// the part in which it has found enough records.
func (s *Spool) SealedEnd(enough int) uint64 {
	end := s.cursor
	for _, p := range s.sealed {
		if p.From > end || end-s.cursor >= uint64(enough) {
			break
		}
		end = p.To
	}
	return end
}

// largePayload is the size from which a record begins a block: see Set.encodeLarge.
const largePayload = 32 << 10

// Append adds a record, whose message must not change afterwards. It begins a new block if the last one has blockBytes.
func (s *Spool) Append(r *Record, blockBytes uint64) {
	s.set.file.Touch(s)
	large := len(r.Message.Payload) >= largePayload
	if n := len(s.open); n == 0 || large || s.open[n-1].Bytes >= blockBytes {
		b := &openBlock{Part: Part{From: s.end, To: s.end}, spool: s.id}
		if n > 0 && !large { // it will probably fill this one too
			b.data = make([]byte, 0, blockBytes+blockBytes/32)
		}
		s.open = append(s.open, b)
	}
	b := s.open[len(s.open)-1]
	s.set.file.Touch(b)
	if large {
		b.data = s.set.encodeLarge(r)
	} else {
		b.data = r.AppendTo(b.data)
	}
	s.grow(b, partOf(s.end, r, len(b.data)-int(b.Bytes)))
}

// grow counts the records that were added to the data of the last open block.
func (s *Spool) grow(b *openBlock, added Part) {
	b.extend(&added)
	s.end = added.To
	s.count(&added)
	s.openBytes += added.Bytes
	s.set.openBytes += added.Bytes
	s.set.dirtyBytes += added.Bytes
}

func (s *Spool) count(p *Part) {
	s.records, s.bytes, s.size = s.records+p.Len(), s.bytes+p.Bytes, s.size+p.Size
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Seal ends the open part, if there is one.
func (s *Spool) Seal() {
	if len(s.open) == 0 {
		return
	}
	p := &sealedPart{spool: s.id, byTopic: s.byTopic}
	for _, b := range s.open {
		p.extend(&b.Part)
		p.Sum = crc32.Update(p.Sum, castagnoli, b.data)
		p.blocks = append(p.blocks, b.block())
		s.forgetBlock(b)
	}
	s.open, s.sealed = nil, append(s.sealed, p)
	s.set.addPart(p)
}

// OpenSince returns the time of the oldest record in the open part, if there is one.
func (s *Spool) OpenSince() (at uint64, isOpen bool) {
	if len(s.open) == 0 {
		return 0, false
	}
	return s.open[0].MinAt, true
}

// SkipTo gives the next record this offset, unless it would get a higher one.
func (s *Spool) SkipTo(offset uint64) {
	if offset <= s.end {
		return
	}
	s.set.file.Touch(s)
	if s.Seal(); s.records == 0 {
		s.cursor = offset
	}
	s.end = offset
}

func (s *Spool) forgetBlock(b *openBlock) {
	s.set.file.Forget(b)
	s.openBytes -= b.Bytes
	s.set.openBytes -= b.Bytes
}

// TakeOpen removes the oldest record and returns it. s must have records, but no sealed part.
func (s *Spool) TakeOpen() Record {
	r, _, ok := s.Take(s.open[0].data[s.takenBytes:])
	if !ok {
		panic(fmt.Sprintf("spool %d: the open part has no record %d", s.id, s.cursor)) // Append wrote it, or Restore checked it
	}
	return r
}

// Take removes the oldest record, with which data must begin, and returns it with the rest of data. It changes nothing
// and returns false if that contradicts the manifest.
func (s *Spool) Take(data []byte) (r Record, rest []byte, ok bool) {
	r, rest, err := s.set.decoder.Decode(data)
	if err != nil || s.front() == nil {
		return Record{}, nil, false
	}
	switch one, left := partOf(s.cursor, &r, len(data)-len(rest)), s.Front(); {
	case one.Bytes > left.Bytes || one.Size > left.Size || one.Erased > left.Erased:
		return Record{}, nil, false
	case one.Len() == left.Len():
		s.RemoveFront()
	default:
		s.uncount(&one)
		s.cursor, s.takenBytes, s.takenSize, s.takenErased = one.To, s.takenBytes+one.Bytes, s.takenSize+one.Size, s.takenErased+one.Erased
	}
	return r, rest, true
}

// RemoveFront removes the records that Front describes, and returns that description.
func (s *Spool) RemoveFront() Part {
	gone := s.Front()
	s.uncount(&gone)
	if len(s.sealed) > 0 {
		s.set.removePart(s.sealed[0])
		s.sealed[0], s.sealed = nil, s.sealed[1:]
	} else {
		s.forgetBlock(s.open[0])
		s.open[0], s.open = nil, s.open[1:]
	}
	s.cursor, s.takenBytes, s.takenSize, s.takenErased = s.end, 0, 0, 0
	if p := s.front(); p != nil {
		s.cursor = p.From
	}
	return gone
}

// Remove removes the sealed part that has an offset, and describes the records that s had of it.
func (s *Spool) Remove(offset uint64) (gone Part, ok bool) {
	i, ok := s.findPart(offset)
	switch {
	case !ok:
		return Part{}, false
	case i == 0:
		return s.RemoveFront(), true
	}
	p := s.sealed[i]
	s.uncount(&p.Part)
	s.set.removePart(p)
	s.sealed = slices.Delete(s.sealed, i, i+1)
	return p.Part, true
}

func (s *Spool) uncount(p *Part) {
	s.set.file.Touch(s)
	s.records, s.bytes, s.size = s.records-p.Len(), s.bytes-p.Bytes, s.size-p.Size
}
