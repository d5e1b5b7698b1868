package sparkplug

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Births are the births in a queue, by their places in it. A message gets the last birth before it, so it has the same
// names in each attempt to write it. The caller stores the changes as notes. Not safe for concurrent use.
type Births struct {
	byTopic         map[string]*publisher
	bytes, maxBytes int
}

// publisher is an edge node or a device.
type publisher struct {
	node     string    // the topic of its edge node's births
	versions []version // ascending, and never empty
	usedAt   uint64    // the last entry that has needed one
}

type version struct {
	seq   uint64
	birth *birth
	bytes int
}

// Note is a stored birth. One without a value is to be deleted. Notes must be stored in their order.
type Note struct {
	Key   string
	Value []byte
}

// noteKey sorts by seq.
func noteKey(seq uint64, topic string) string { return fmt.Sprintf("%016x %s", seq, topic) }

// NewBirths returns Births that forget some beyond maxBytes: see evictionOrder.
func NewBirths(maxBytes int) *Births {
	return &Births{byTopic: map[string]*publisher{}, maxBytes: maxBytes}
}

// Restore adds a stored birth. Call it in the order of the keys.
func (b *Births) Restore(n Note) {
	number, name, _ := strings.Cut(n.Key, " ")
	seq, err := strconv.ParseUint(number, 16, 64)
	t, ok := ParseTopic(name)
	if err != nil || !ok {
		return
	}
	p := b.byTopic[name]
	if p == nil {
		p = &publisher{node: t.OfNode("NBIRTH")}
		b.byTopic[name] = p
	}
	const birthOverhead, metricOverhead = 256, 16
	v := version{seq: seq, birth: parseBirth(n.Value)}
	v.bytes = birthOverhead + len(n.Key) + len(n.Value) + metricOverhead*max(len(v.birth.types), len(v.birth.names))
	p.versions, p.usedAt, b.bytes = append(p.versions, v), seq, b.bytes+v.bytes
}

// Learn adds the birth in entry seq, unless it is known. An invalid birth ends the one before, too.
// evicted counts the publishers that were forgotten to make room.
func (b *Births) Learn(seq uint64, t Topic, payload []byte) (changes []Note, evicted int) {
	name := t.String()
	if p := b.byTopic[name]; p != nil && p.versions[len(p.versions)-1].seq >= seq {
		return nil, 0
	}
	p, _ := Decode(payload, nil)
	changes = []Note{{noteKey(seq, name), p.declarations()}}
	if b.Restore(changes[0]); b.bytes <= b.maxBytes {
		return changes, 0
	}
	for _, name := range b.evictionOrder() {
		if b.bytes <= b.maxBytes-b.maxBytes/16 { // so that the next births need no sorting
			break
		}
		changes, evicted = b.forget(changes, name, len(b.byTopic[name].versions)), evicted+1
	}
	return changes, evicted
}

// evictionOrder returns the topics in the order in which they are forgotten. Edge nodes that hold more than a 16th of
// the room go first, always the largest, so that one cannot push out the others. Otherwise the longest silence decides.
func (b *Births) evictionOrder() []string {
	byUse := func(x, y string) int { return cmp.Compare(b.byTopic[x].usedAt, b.byTopic[y].usedAt) }
	names := slices.SortedFunc(maps.Keys(b.byTopic), byUse)
	// rank is what the edge node of a topic still holds when that topic's turn has come.
	byNode, rank := map[string]int{}, make(map[string]int, len(names))
	for _, name := range slices.Backward(names) {
		p := b.byTopic[name]
		for _, v := range p.versions {
			byNode[p.node] += v.bytes
		}
		rank[name] = max(byNode[p.node], b.maxBytes/16)
	}
	slices.SortStableFunc(names, func(x, y string) int { return cmp.Compare(rank[y], rank[x]) })
	return names
}

// forget removes the first n births on a topic.
func (b *Births) forget(changes []Note, name string, n int) []Note {
	p := b.byTopic[name]
	for _, v := range p.versions[:n] {
		changes, b.bytes = append(changes, Note{Key: noteKey(v.seq, name)}), b.bytes-v.bytes
	}
	if p.versions = slices.Delete(p.versions, 0, n); len(p.versions) == 0 {
		delete(b.byTopic, name)
	}
	return changes
}

// before counts the births before entry seq. p may be nil.
func (p *publisher) before(seq uint64) int {
	if p == nil {
		return 0
	}
	n, _ := slices.BinarySearchFunc(p.versions, seq, func(v version, seq uint64) int { return cmp.Compare(v.seq, seq) })
	return n
}

// inForce returns the birth of p for entry seq, or nil. The birth of an edge node ends those of its devices.
func (b *Births) inForce(p *publisher, seq uint64) *birth {
	n := p.before(seq)
	if n == 0 {
		return nil
	}
	node := b.byTopic[p.node]
	if i := node.before(seq); i > 0 && node.versions[i-1].seq > p.versions[n-1].seq {
		return nil
	}
	return p.versions[n-1].birth
}

// At returns the birth that declares the metrics of entry seq, which is on t. It returns nil if there is none.
func (b *Births) At(seq uint64, t Topic) Birth {
	p := b.byTopic[t.Birth()]
	found := b.inForce(p, seq)
	if found == nil || t.IsBirth() {
		return nil
	}
	p.usedAt = seq
	return found
}

// Prune forgets the births that no entry from first on needs.
func (b *Births) Prune(first uint64) (changes []Note) {
	for name, p := range b.byTopic {
		n := p.before(first)
		if b.inForce(p, first) != nil {
			n--
		}
		changes = b.forget(changes, name, n)
	}
	return changes
}
