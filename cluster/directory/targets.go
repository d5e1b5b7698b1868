package directory

import "math/bits"

// qosBitmap has 64 targets with their QoS: bit i of element q is set if target i has QoS q or higher.
// So a bitwise OR of two bitmaps gives each target its higher QoS.
type qosBitmap [3]uint64

// targetSet is the targets of one filter by numeric id. The zero set is empty. There is one for
// each filter on every node, and most have one target, so it is small.
type targetSet struct {
	several *severalTargets // nil if there is one target, or none
	// one is the only target: its id, and in the lowest two bits its QoS plus 1. It is 0 if there
	// is none.
	one uint32
	// dirtyIn is the number of the last checkpoint that has to write the filter: see routes.markDirty.
	dirtyIn uint32
}

// set sets the QoS of id, at most 2, and replaces a former one.
func (s *targetSet) set(id int, qos uint8) {
	if had, ok := s.only(); ok && had != id {
		s.several = &severalTargets{}
		s.several.set(had, uint8(s.one&3-1))
		s.one = 0
	}
	if s.several != nil {
		s.several.set(id, qos)
	} else {
		s.one = uint32(id)<<2 | uint32(qos+1)
	}
}

// only returns the id of the target if there is exactly one.
func (s *targetSet) only() (id int, ok bool) { return int(s.one >> 2), s.one != 0 }

// clear removes id.
func (s *targetSet) clear(id int) {
	if s.several == nil {
		if had, _ := s.only(); had == id {
			s.one = 0
		}
		return
	}
	s.several.clear(id)
	if left, qos, count := s.several.highest(); count <= 1 {
		s.several = nil
		if count == 1 {
			s.set(left, qos)
		}
	}
}

// qos returns the QoS of id and whether it is in the set.
func (s *targetSet) qos(id int) (uint8, bool) {
	if s.several != nil {
		return s.several.qos(id)
	}
	if had, ok := s.only(); !ok || had != id {
		return 0, false
	}
	return uint8(s.one&3 - 1), true
}

func (s *targetSet) empty() bool { return s.one == 0 && s.several == nil }

// each calls f for each id that is both in the set and in mask, ascending.
func (s *targetSet) each(mask []uint64, f func(id int, qos uint8)) {
	if s.several != nil {
		s.several.each(mask, f)
	} else if id, ok := s.only(); ok && id/64 < len(mask) && mask[id/64]>>(id%64)&1 == 1 {
		f(id, uint8(s.one&3-1))
	}
}

// merge adds s to sum, which must have an element for every 64 ids in use.
func (s *targetSet) merge(sum []qosBitmap) {
	if s.several != nil {
		s.several.merge(sum)
	} else if id, ok := s.only(); ok {
		sum[id/64].set(id%64, uint8(s.one&3-1))
	}
}

// severalTargets are the targets of a filter that has more than one.
type severalTargets struct {
	first qosBitmap    // ids 0 to 63, enough for most clusters
	rest  *[]qosBitmap // the following ones; nil if there are none
}

// set sets the QoS of id, at most 2, and replaces a former one.
func (s *severalTargets) set(id int, qos uint8) {
	s.clear(id)
	for s.words() <= id/64 {
		if s.rest == nil {
			s.rest = &[]qosBitmap{}
		}
		*s.rest = append(*s.rest, qosBitmap{})
	}
	s.word(id/64).set(id%64, qos)
}

// set adds a bit, or raises its QoS.
func (p *qosBitmap) set(bit int, qos uint8) {
	for q := range qos + 1 {
		p[q] |= 1 << bit
	}
}

// clear removes id.
func (s *severalTargets) clear(id int) {
	if id/64 >= s.words() {
		return
	}
	p := s.word(id / 64)
	for q := range p {
		p[q] &^= 1 << (id % 64)
	}
}

// qos returns the QoS of id and whether it is in the set.
func (s *severalTargets) qos(id int) (uint8, bool) {
	if id/64 >= s.words() {
		return 0, false
	}
	return s.word(id / 64).qos(id % 64)
}

func (p *qosBitmap) qos(bit int) (uint8, bool) {
	return uint8(p[1]>>bit&1 + p[2]>>bit&1), p[0]>>bit&1 == 1
}

// words returns the number of bitmaps.
func (s *severalTargets) words() int {
	if s.rest == nil {
		return 1
	}
	return 1 + len(*s.rest)
}

// word returns the bitmap of ids 64*i to 64*i+63.
func (s *severalTargets) word(i int) *qosBitmap {
	if i == 0 {
		return &s.first
	}
	return &(*s.rest)[i-1]
}

// highest returns the highest id, its QoS, and the number of ids in the set.
func (s *severalTargets) highest() (id int, qos uint8, count int) {
	for i := range s.words() {
		if p := s.word(i); p[0] != 0 {
			count += bits.OnesCount64(p[0])
			bit := bits.Len64(p[0]) - 1
			id = 64*i + bit
			qos, _ = p.qos(bit)
		}
	}
	return id, qos, count
}

// each calls f for each id that is both in the set and in mask, ascending.
func (s *severalTargets) each(mask []uint64, f func(id int, qos uint8)) {
	for i := range min(s.words(), len(mask)) {
		s.word(i).each(mask[i], func(bit int, qos uint8) { f(64*i+bit, qos) })
	}
}

func (p *qosBitmap) each(mask uint64, f func(bit int, qos uint8)) {
	for left := p[0] & mask; left != 0; left &= left - 1 {
		bit := bits.TrailingZeros64(left)
		qos, _ := p.qos(bit)
		f(bit, qos)
	}
}

// merge adds s to sum, which must have an element for every 64 ids in use.
func (s *severalTargets) merge(sum []qosBitmap) {
	for i := range min(s.words(), len(sum)) {
		for q, w := range s.word(i) {
			sum[i][q] |= w
		}
	}
}
