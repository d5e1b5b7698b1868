package backlog

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// removedRecords is the set of records that were taken from the middle of a tail. Files never change, so these stay in
// them. It is a bitmap in pages, which are ascending and not empty.
type removedRecords []*shoalpb.RemovedRecords

// removedPage is how many records a page covers.
const removedPage = 4096

// IsRemoved reports whether the record at an offset no longer belongs to the tail with these marks.
func IsRemoved(marks *shoalpb.TailMarks, offset uint64) bool {
	return removedRecords(marks.GetRemoved()).has(offset)
}

// search returns the place of the page for an offset, and whether that page exists.
func (x removedRecords) search(offset uint64) (int, bool) {
	return slices.BinarySearchFunc(x, offset-offset%removedPage, func(p *shoalpb.RemovedRecords, first uint64) int { return cmp.Compare(p.First, first) })
}

func (x removedRecords) has(offset uint64) bool {
	i, ok := x.search(offset)
	return ok && x[i].Bits[offset%removedPage/8]&(1<<(offset%8)) != 0
}

func (x *removedRecords) add(offset uint64) {
	i, ok := x.search(offset)
	if !ok {
		*x = slices.Insert(*x, i, &shoalpb.RemovedRecords{First: offset - offset%removedPage, Bits: make([]byte, removedPage/8)})
	}
	(*x)[i].Bits[offset%removedPage/8] |= 1 << (offset % 8)
}

// count returns how many of the records from <= n < to are in the set.
func (x removedRecords) count(from, to uint64) (n int) {
	for i, _ := x.search(from); i < len(x) && x[i].First < to; i++ {
		for bit, end := max(from, x[i].First)-x[i].First, min(to-x[i].First, removedPage); bit < end; {
			if bit%64 == 0 && bit+64 <= end {
				n, bit = n+bits.OnesCount64(binary.LittleEndian.Uint64(x[i].Bits[bit/8:])), bit+64
			} else {
				n, bit = n+int(x[i].Bits[bit/8]>>(bit%8)&1), bit+1
			}
		}
	}
	return n
}

// clear takes the records from <= n < to out of the set, and returns how many were in it.
func (x *removedRecords) clear(from, to uint64) int {
	n := x.count(from, to)
	for i, _ := x.search(from); n > 0 && i < len(*x) && (*x)[i].First < to; {
		p := (*x)[i]
		for bit, end := max(from, p.First)-p.First, min(to-p.First, removedPage); bit < end; bit++ {
			p.Bits[bit/8] &^= 1 << (bit % 8)
		}
		if x.count(p.First, p.First+removedPage) == 0 {
			*x = slices.Delete(*x, i, i+1)
		} else {
			i++
		}
	}
	return n
}
