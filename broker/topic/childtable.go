package topic

import (
	"hash/maphash"
	"math/bits"
)

// segment is a hash table of the nodes whose hashes begin with the same bits.
type segment[V any] struct {
	prefixBits int // how many bits
	// slots uses linear probing. Between an eighth and three quarters of the slots are used; a table
	// of minSlots may be emptier.
	slots []*node[V]
	count int
}

const minSlots = 4 * maxLinearChildren

var levelSeed = maphash.MakeSeed()

func hashOf(level string) uint32 { return uint32(maphash.String(levelSeed, level)) }

// topBits returns the first n bits of a hash as a number.
func topBits(n int, hash uint32) int { return int(hash >> (32 - n)) }

// indexBits returns how many bits of a hash select the segment.
func (w *childTable[V]) indexBits() int { return bits.Len(uint(len(w.segments))) - 1 }

func (w *childTable[V]) segmentOf(hash uint32) *segment[V] {
	return w.segments[topBits(w.indexBits(), hash)]
}

func (w *childTable[V]) find(level string) *node[V] {
	hash := hashOf(level)
	p := w.segmentOf(hash)
	for i := p.home(hash); ; i = p.nextSlot(i) {
		if n := p.slots[i]; n == nil || n.hash == hash && n.hasLevel(level) {
			return n
		}
	}
}

// all calls yield for all nodes, in no order, until it returns false. It reports whether to continue.
func (w *childTable[V]) all(yield func(*node[V]) bool) bool {
	for i, p := range w.segments {
		if i > 0 && p == w.segments[i-1] {
			continue
		}
		for _, n := range p.slots {
			if n != nil && !yield(n) {
				return false
			}
		}
	}
	return true
}

// addToTable adds a node to the hash table, but not to runs.
func (w *childTable[V]) addToTable(n *node[V]) {
	n.hash = hashOf(n.level())
	p := w.segmentOf(n.hash)
	p.place(n)
	w.count++
	if p.count++; 4*p.count <= 3*len(p.slots) {
		return
	}
	if len(p.slots) < segmentSplitSlots || p.prefixBits == maxPrefixBits {
		p.resize(2 * len(p.slots))
	} else {
		w.split(p, n.hash)
	}
}

// split replaces a segment by two, one for each value of the next bit. hash is the hash of one of its nodes.
func (w *childTable[V]) split(p *segment[V], hash uint32) {
	if p.prefixBits == w.indexBits() {
		twice := make([]*segment[V], 0, 2*len(w.segments))
		for _, p := range w.segments {
			twice = append(twice, p, p)
		}
		w.segments = twice
	}
	prefixBits := p.prefixBits + 1
	var halves [2]*segment[V]
	for i := range halves {
		halves[i] = &segment[V]{prefixBits: prefixBits, slots: make([]*node[V], len(p.slots))}
	}
	for _, n := range p.slots {
		if n != nil {
			half := halves[topBits(prefixBits, n.hash)&1]
			half.place(n)
			half.count++
		}
	}
	places := 1 << (w.indexBits() - prefixBits) // of each half
	from := topBits(p.prefixBits, hash) * 2 * places
	for i := range places {
		w.segments[from+i], w.segments[from+places+i] = halves[0], halves[1]
	}
}

// removeFromTable removes a node from the hash table. Then it reinserts the nodes that follow, up to the
// next free slot, because the search for them would now end too early.
func (w *childTable[V]) removeFromTable(n *node[V]) {
	p := w.segmentOf(n.hash)
	i := p.home(n.hash)
	for p.slots[i] != n {
		i = p.nextSlot(i)
	}
	p.slots[i] = nil
	for i = p.nextSlot(i); p.slots[i] != nil; i = p.nextSlot(i) {
		moved := p.slots[i]
		p.slots[i] = nil
		p.place(moved)
	}
	w.count--
	if p.count--; 8*p.count < len(p.slots) && len(p.slots) > minSlots {
		p.resize(len(p.slots) / 2)
	}
}

// home returns the slot where the search for a hash begins.
func (p *segment[V]) home(hash uint32) int { return int(hash) & (len(p.slots) - 1) }
func (p *segment[V]) nextSlot(i int) int   { return (i + 1) & (len(p.slots) - 1) }

func (p *segment[V]) place(n *node[V]) {
	i := p.home(n.hash)
	for p.slots[i] != nil {
		i = p.nextSlot(i)
	}
	p.slots[i] = n
}

func (p *segment[V]) resize(slots int) {
	old := p.slots
	p.slots = make([]*node[V], slots)
	for _, n := range old {
		if n != nil {
			p.place(n)
		}
	}
}
