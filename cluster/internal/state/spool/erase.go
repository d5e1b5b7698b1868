package spool

import (
	"bytes"
	"hash/crc32"
	"math"

	"google.golang.org/protobuf/encoding/protowire"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// An erased message leaves a tombstone, which is a record without a topic. So the others keep their offsets. A part or an
// open block always has a message, or it would outlive a spool that counts as empty.

var tombstone = (&Record{Message: &shoalpb.Message{}}).AppendTo(nil)

// MaxSkipped bounds the tombstones of one SkipErased. A longer gap is cheaper as the border between two parts.
const MaxSkipped = 64 << 10

// IsErased reports whether r is a tombstone.
func (r *Record) IsErased() bool { return r.Message.Topic == "" }

// Rewrites counts the calls of Rewrite that had an effect. Records that were read before one may be out of date.
func (s *Spool) Rewrites() uint64 { return s.rewrites }

// Only returns the records for Rewrite that leave of p only these messages, which are ascending, and their Part.Sum.
func Only(p *Part, kept []Entry) (data []byte, sum uint32) {
	data = make([]byte, 0, p.Bytes)
	for offset := p.From; offset < p.To; offset++ {
		if len(kept) > 0 && kept[0].Offset == offset {
			data, kept = append(data, kept[0].Data...), kept[1:]
		} else {
			data = append(data, tombstone...)
		}
	}
	return data, crc32.Checksum(data, castagnoli)
}

// describe returns the Part, without its Sum, for records that begin at an offset.
func describe(from uint64, data []byte) (Part, error) {
	p, rest := Part{From: from, To: from}, data
	err := Scan(data, func(r *Record) error {
		_, length := protowire.ConsumeBytes(rest)
		rest = rest[length:]
		p.extend(new(partOf(p.To, r, length)))
		return nil
	})
	return p, err
}

// Has reports whether s has the sealed part with this From and Sum.
func (s *Spool) Has(from uint64, sum uint32) bool {
	i, ok := s.findPart(from)
	return ok && s.sealed[i].From == from && s.sealed[i].Sum == sum
}

// Rewrite replaces the records of the sealed part with this From and Sum, or removes it if no message is left. It returns how many
// messages s has lost. ok is false, and nothing changes, unless data has as many records as the part, and more tombstones.
func (s *Spool) Rewrite(from uint64, sum uint32, data []byte, blockBytes uint64) (erased uint64, ok bool) {
	i, _ := s.findPart(from)
	whole, err := describe(from, data)
	if !s.Has(from, sum) || err != nil || whole.To != s.sealed[i].To || whole.Erased <= s.sealed[i].Erased {
		return 0, false
	}
	head, _, _ := Split(data, int(max(s.cursor, from)-from), math.MaxInt)
	taken, _ := describe(from, head)
	before, old := s.records, s.sealed[i]
	s.set.file.Touch(s)
	if s.rewrites++; whole.Len() == taken.Len() {
		s.Remove(from)
		return before - s.records, true
	}
	p := &sealedPart{Part: whole, spool: s.id, byTopic: s.byTopic}
	p.Sum = crc32.Checksum(data, castagnoli)
	for offset, rest := from, bytes.Clone(data); len(rest) > 0; { // the log entry has other proposals too
		front, behind, n := Split(rest, math.MaxInt32, int(blockBytes))
		p.blocks = append(p.blocks, Block{offset, offset + uint64(n), front})
		offset, rest = offset+uint64(n), behind
	}
	s.uncount(new(s.rest(i)))
	if s.sealed[i] = p; i == 0 {
		s.takenBytes, s.takenSize, s.takenErased = taken.Bytes, taken.Size, taken.Erased
	}
	s.count(new(s.rest(i)))
	s.set.removePart(old)
	s.set.addPart(p)
	s.set.dirtyBytes += p.Bytes
	return before - s.records, true
}

// rest describes the records that s has of a sealed part.
func (s *Spool) rest(i int) Part {
	if i == 0 {
		return s.Front()
	}
	return s.sealed[i].Part
}

// SkipErased leaves the next offsets unused. Unlike SkipTo, it does not end the open part. It is only for a spool that loses whole parts.
func (s *Spool) SkipErased(n uint64) {
	if n == 0 || n > MaxSkipped || len(s.open) == 0 {
		s.SkipTo(s.end + n)
		return
	}
	b := s.open[len(s.open)-1]
	s.set.file.Touch(s)
	s.set.file.Touch(b)
	b.data = append(b.data, bytes.Repeat(tombstone, int(n))...)
	s.grow(b, Part{From: s.end, To: s.end + n, Bytes: n * uint64(len(tombstone)), Erased: n})
}

// Piece is a sealed part, or the whole open part, at one moment.
type Piece struct {
	Part
	IsOpen bool
	// Blocks are nil if only a file has the records.
	Blocks []Block
}

// PieceAt returns the first piece that has offsets from this one on.
func (s *Spool) PieceAt(offset uint64) (p Piece, ok bool) {
	if i, _ := s.findPart(offset); i < len(s.sealed) {
		return Piece{Part: s.sealed[i].Part, Blocks: s.sealed[i].blocks}, true
	}
	p.IsOpen = true
	for _, b := range s.open {
		p.extend(&b.Part)
		p.Blocks = append(p.Blocks, b.block())
	}
	return p, offset < p.To
}

// PeekOrigin returns the Message.ReceivedUs of a record, and whether it is for a Shared Subscription.
func PeekOrigin(data []byte) (receivedUs uint64, isShared bool) {
	var r Record
	var m shoalpb.Message
	var d Decoder
	if message, _, ok := d.decodeHead(data, &r); !ok || m.UnmarshalVTUnsafe(message) != nil {
		return 0, false
	}
	return m.ReceivedUs, r.From.IsShared()
}
