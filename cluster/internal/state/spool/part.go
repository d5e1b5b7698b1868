package spool

import (
	"cmp"
	"slices"
	"sort"
)

// Block has the encoded records with the offsets From <= n < To. Data is read only.
type Block struct {
	From, To uint64
	Data     []byte
}

// Part describes the records with the offsets From <= n < To. It is immutable once it is sealed.
type Part struct {
	From, To uint64
	// Bytes is the length of the encoded records, and Size the sum of their Record.Size.
	Bytes, Size uint64
	// The lowest and highest Record.At and Record.WallUs, and the highest Record.Until.
	MinAt, MaxAt, MinWallUs, MaxWallUs, Until uint64
	// Erased counts the tombstones. They have a length, but no size and no time.
	Erased uint64
	// FileClock is 0 unless the part is restored. Then it is MinAt on the clock of the records in its file: see restored.go.
	FileClock uint64
	// Sum is the CRC-32C of the encoded records of a sealed part.
	Sum uint32
}

// Len returns the number of messages.
func (p *Part) Len() uint64 { return p.To - p.From - p.Erased }

// partOf describes one record, whose encoding has a length.
func partOf(offset uint64, r *Record, length int) Part {
	if r.IsErased() {
		return Part{From: offset, To: offset + 1, Bytes: uint64(length), Erased: 1}
	}
	return Part{
		From: offset, To: offset + 1, Bytes: uint64(length), Size: uint64(r.Size()),
		MinAt: r.At, MaxAt: r.At, MinWallUs: r.WallUs, MaxWallUs: r.WallUs, Until: r.Until(),
	}
}

// extend adds the records that follow those of p, which may be the zero Part.
func (p *Part) extend(next *Part) {
	if p.From == p.To {
		*p = *next
		return
	}
	if p.Len() == 0 {
		p.MinAt, p.MinWallUs = next.MinAt, next.MinWallUs
	} else if next.Len() > 0 {
		p.MinAt, p.MinWallUs = min(p.MinAt, next.MinAt), min(p.MinWallUs, next.MinWallUs)
	}
	p.MaxAt, p.MaxWallUs, p.Until = max(p.MaxAt, next.MaxAt), max(p.MaxWallUs, next.MaxWallUs), max(p.Until, next.Until)
	p.To, p.Bytes, p.Size, p.Erased = next.To, p.Bytes+next.Bytes, p.Size+next.Size, p.Erased+next.Erased
}

// View is a spool at one moment. It stays valid when the spool changes.
type View struct {
	// The spool has offsets from Cursor on, and below End.
	ID, Cursor, End uint64
	// Records counts its messages, and Bytes is the encoded length of its records.
	Records, Bytes uint64
	// Parts are the sealed parts, ascending, and Open the blocks behind them. The first of all may begin before
	// Cursor. A part that was removed leaves a gap.
	Parts []*Part
	Open  []Block
}

// View returns the present state of s.
func (s *Spool) View() View {
	v := View{ID: s.id, Cursor: s.cursor, End: s.end, Records: s.records, Bytes: s.bytes, Parts: make([]*Part, len(s.sealed))}
	for i, p := range s.sealed {
		v.Parts[i] = &p.Part
	}
	for _, b := range s.open {
		v.Open = append(v.Open, b.block())
	}
	return v
}

// Seek returns the lowest offset of a record from offset on, or End if there is none.
func (v View) Seek(offset uint64) uint64 {
	offset = min(max(offset, v.Cursor), v.End)
	if i := sort.Search(len(v.Parts), func(i int) bool { return v.Parts[i].To > offset }); i < len(v.Parts) {
		return max(offset, v.Parts[i].From)
	}
	if len(v.Open) > 0 {
		return max(offset, v.Open[0].From)
	}
	return v.End
}

// findPart returns the index of the sealed part that has an offset.
func (s *Spool) findPart(offset uint64) (int, bool) {
	i, _ := slices.BinarySearchFunc(s.sealed, offset, func(p *sealedPart, offset uint64) int { return cmp.Compare(p.To-1, offset) })
	return i, i < len(s.sealed) && s.sealed[i].From <= offset
}

// SealedBefore returns where the sealed parts end that have no record from an offset on, and their bytes. Without any, end is
// the start of the spool.
func (s *Spool) SealedBefore(offset uint64) (end, bytes uint64) {
	end = s.cursor
	for _, p := range s.sealed {
		if p.To > offset {
			break
		}
		end, bytes = p.To, bytes+p.Bytes
	}
	return end, bytes
}

// Newest returns the start of the oldest sealed part from which on the spool has at most so many bytes, or else the end of the
// sealed parts.
func (s *Spool) Newest(bytes uint64) (offset uint64) {
	offset, rest := s.cursor, s.bytes
	for i := 0; i < len(s.sealed) && rest > bytes; i++ {
		offset, rest = s.sealed[i].To, rest-s.sealed[i].Bytes
	}
	return offset
}

// Next returns the first sealed part or open block that has records from an offset on, and that is wanted.
func (s *Spool) Next(offset uint64, wanted func(*Part) bool) (Part, bool) {
	first, _ := s.findPart(offset)
	for _, p := range s.sealed[first:] {
		if wanted(&p.Part) {
			return p.Part, true
		}
	}
	for _, b := range s.open {
		if offset < b.To && wanted(&b.Part) {
			return b.Part, true
		}
	}
	return Part{}, false
}

// Block returns the block with an offset if it is in memory: in the open part, or in one that no checkpoint has
// written yet.
func (s *Spool) Block(offset uint64) (Block, bool) {
	if i, ok := s.findPart(offset); ok {
		for _, b := range s.sealed[i].blocks {
			if offset < b.To {
				return b, true
			}
		}
	}
	for _, b := range s.open {
		if b.From <= offset && offset < b.To {
			return b.block(), true
		}
	}
	return Block{}, false
}
