package topic

import (
	"hash/maphash"
	"math/bits"
)

// part has the nodes whose hashes begin with the same bits.
type part[V any] struct {
	common int // how many bits
	// slots is a hash table with open addressing: a node is in the first slot from its hash on
	// that was free. Between an eighth and three quarters of the slots are used, or fewer of
	// leastSlots.
	slots []*node[V]
	count int
}

const leastSlots = 4 * fewChildren

var levelSeed = maphash.MakeSeed()

func hashOf(level string) uint32 { return uint32(maphash.String(levelSeed, level)) }

// first is the number that the first n bits of a hash make.
func first(n int, hash uint32) int { return int(hash >> (32 - n)) }

// known is how many bits of a hash decide in which part a node is.
func (w *wide[V]) known() int { return bits.Len(uint(len(w.parts))) - 1 }

func (w *wide[V]) of(hash uint32) *part[V] { return w.parts[first(w.known(), hash)] }

func (w *wide[V]) find(level string) *node[V] {
	hash := hashOf(level)
	p := w.of(hash)
	for i := p.home(hash); ; i = p.after(i) {
		if n := p.slots[i]; n == nil || n.hash == hash && n.is(level) {
			return n
		}
	}
}

// all calls yield for all nodes, in no order, until it returns false. It reports whether to continue.
func (w *wide[V]) all(yield func(*node[V]) bool) bool {
	for i, p := range w.parts {
		if i > 0 && p == w.parts[i-1] {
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

// hold adds a node.
func (w *wide[V]) hold(n *node[V]) {
	n.hash = hashOf(n.level())
	p := w.of(n.hash)
	p.place(n)
	w.count++
	if p.count++; 4*p.count <= 3*len(p.slots) {
		return
	}
	if len(p.slots) < partSlots || p.common == mostCommon {
		p.resize(2 * len(p.slots))
	} else {
		w.split(p, n.hash)
	}
}

// split replaces a part by two, one for each value of the next bit. hash is that of one of its nodes.
func (w *wide[V]) split(p *part[V], hash uint32) {
	if p.common == w.known() {
		twice := make([]*part[V], 0, 2*len(w.parts))
		for _, p := range w.parts {
			twice = append(twice, p, p)
		}
		w.parts = twice
	}
	common := p.common + 1
	var halves [2]*part[V]
	for i := range halves {
		halves[i] = &part[V]{common: common, slots: make([]*node[V], len(p.slots))}
	}
	for _, n := range p.slots {
		if n != nil {
			half := halves[first(common, n.hash)&1]
			half.place(n)
			half.count++
		}
	}
	places := 1 << (w.known() - common) // of each half
	from := first(p.common, hash) * 2 * places
	for i := range places {
		w.parts[from+i], w.parts[from+places+i] = halves[0], halves[1]
	}
}

// release takes a node out. Then it places the nodes behind it again, up to the next free slot,
// because the search for them would now end too early.
func (w *wide[V]) release(n *node[V]) {
	p := w.of(n.hash)
	i := p.home(n.hash)
	for p.slots[i] != n {
		i = p.after(i)
	}
	p.slots[i] = nil
	for i = p.after(i); p.slots[i] != nil; i = p.after(i) {
		moved := p.slots[i]
		p.slots[i] = nil
		p.place(moved)
	}
	w.count--
	if p.count--; 8*p.count < len(p.slots) && len(p.slots) > leastSlots {
		p.resize(len(p.slots) / 2)
	}
}

// home is the slot where the search for a hash begins, after the one where it goes on.
func (p *part[V]) home(hash uint32) int { return int(hash) & (len(p.slots) - 1) }
func (p *part[V]) after(i int) int      { return (i + 1) & (len(p.slots) - 1) }

func (p *part[V]) place(n *node[V]) {
	i := p.home(n.hash)
	for p.slots[i] != nil {
		i = p.after(i)
	}
	p.slots[i] = n
}

func (p *part[V]) resize(slots int) {
	old := p.slots
	p.slots = make([]*node[V], slots)
	for _, n := range old {
		if n != nil {
			p.place(n)
		}
	}
}
