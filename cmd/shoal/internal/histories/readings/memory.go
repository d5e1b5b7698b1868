package readings

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// memory is shared by the indexes of a node. Charts have an eighth of it, so that they neither cost a value nor pay for a flood.
type memory struct {
	limit                   int64
	values, charts, windows atomic.Int64

	mu      sync.Mutex // guards indexes
	indexes []*index
}

func (m *memory) add(x *index) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.indexes = append(m.indexes, x)
}

func (m *memory) remove(x *index) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.indexes = slices.DeleteFunc(m.indexes, func(other *index) bool { return other == x })
}

func (m *memory) hasRoomForCharts() bool { return m.charts.Load() < m.limit/8 }

// hasRoomForWitnesses is for ids. Most only number the messages, so they share the memory of charts, and a little more.
func (m *memory) hasRoomForWitnesses() bool { return m.charts.Load() < m.limit/8+m.limit/32 }

// hasRoomForWindows is beside the limit, so that a window costs no topic its place.
func (m *memory) hasRoomForWindows() bool { return m.windows.Load() < m.limit/2 }

// makeRoom shrinks the largest index, if the values take too much. The caller has the turn of own.
func (m *memory) makeRoom(own *index) {
	// It frees more than it must, because each time it sorts all entries.
	excess, spare := m.values.Load()-(m.limit-m.limit/8), m.limit/16
	if excess <= 0 {
		return
	}
	m.mu.Lock()
	largest := slices.MaxFunc(m.indexes, func(a, b *index) int { return cmp.Compare(a.bytes.Load(), b.bytes.Load()) })
	m.mu.Unlock()
	if largest == own {
		own.shrink(excess + spare)
		return
	}
	select {
	case largest.turn <- struct{}{}:
		largest.shrink(excess + spare)
		<-largest.turn
	default:
		if excess > spare { // until then, its turn may end
			own.shrink(excess)
		}
	}
}

// payer is whose memory an entry takes. Publishers of a single message pay together, or random identifiers would never pay.
func payer(e *entry, topics map[string]int) string {
	if e.isRepeated || topics[e.publisher] > 1 {
		return e.publisher
	}
	return ""
}

// shrink frees memory at the cost of the publishers that take the most. Of their topics, those with one message go
// first, and then the oldest.
func (x *index) shrink(bytes int64) {
	topics, used := map[string]int{}, map[string]int64{}
	for _, e := range x.entries {
		topics[e.publisher]++
	}
	weight := func(e *entry) int64 {
		n := e.bytes()
		for i := range e.values {
			n += (nameBytes + len(e.values[i].name.text)) / int(e.values[i].name.uses)
		}
		return int64(n)
	}
	type candidate struct {
		*entry
		bytes int64
	}
	order := make([]candidate, len(x.entries))
	for i, e := range x.entries {
		order[i] = candidate{e, weight(e)}
		used[payer(e, topics)] += order[i].bytes
	}
	level := levelFor(slices.Sorted(maps.Values(used)), bytes)
	order = slices.DeleteFunc(order, func(c candidate) bool { return used[payer(c.entry, topics)] <= level })
	slices.SortFunc(order, func(a, b candidate) int {
		if a.isRepeated != b.isRepeated {
			return rankOf(a.isRepeated) - rankOf(b.isRepeated)
		}
		return cmp.Compare(a.end, b.end)
	})
	for _, c := range order {
		if who := payer(c.entry, topics); used[who] > level && bytes > 0 {
			used[who], bytes = used[who]-c.bytes, bytes-c.bytes
			x.losses.add(c.topic, c.lastEnd())
			x.drop(c.entry)
		}
	}
	x.sweep()
}

func rankOf(is bool) int {
	if is {
		return 1
	}
	return 0
}

// levelFor returns the size to which the largest of some ascending sizes must be cut, so that bytes are free.
func levelFor(sizes []int64, bytes int64) int64 {
	sum := int64(0)
	for i, size := range slices.Backward(sizes) {
		sum += size
		if level := (sum - bytes) / int64(len(sizes)-i); i == 0 || level >= sizes[i-1] {
			return level
		}
	}
	return 0
}

// maxLosses bounds losses. Beyond it, the two that are most alike become one.
const maxLosses, maxPrefixBytes = 128, 256

// losses says which topics may have been dropped. It is sorted, and no prefix begins with another one. A flood of topics
// shrinks to a few prefixes of its own, so answers about other topics stay complete.
type losses []loss

// loss covers the messages up to end, of the topics that begin with prefix.
type loss struct {
	prefix string
	end    uint64
}

// find returns the place of the loss that covers a topic, or else where one would be.
func (all losses) find(name string) (int, bool) {
	i, isEqual := slices.BinarySearchFunc(all, name, func(l loss, name string) int { return strings.Compare(l.prefix, name) })
	if !isEqual && i > 0 && strings.HasPrefix(name, all[i-1].prefix) {
		return i - 1, true
	}
	return i, isEqual
}

// endOf returns 0 if nothing of a topic is lost.
func (all losses) endOf(name string) uint64 {
	if i, ok := all.find(name); ok {
		return all[i].end
	}
	return 0
}

func (all *losses) add(prefix string, end uint64) {
	prefix = prefix[:min(len(prefix), maxPrefixBytes)]
	list := *all
	i, isCovered := list.find(prefix)
	if isCovered {
		list[i].end = max(list[i].end, end)
		return
	}
	j := i
	for ; j < len(list) && strings.HasPrefix(list[j].prefix, prefix); j++ {
		end = max(end, list[j].end)
	}
	list = slices.Replace(list, i, j, loss{strings.Clone(prefix), end})
	if *all = list; len(list) <= maxLosses {
		return
	}
	longest := ""
	for i := 1; i < len(list); i++ {
		a, b, n := list[i-1].prefix, list[i].prefix, 0
		for n < min(len(a), len(b)) && a[n] == b[n] {
			n++
		}
		if n > len(longest) {
			longest = a[:n]
		}
	}
	all.add(longest, 0)
}

// touch reports whether a lost topic may match a Topic Filter. "" stands for all topics.
func (all losses) touch(filter string) bool {
	wanted := strings.Split(cmp.Or(filter, "#"), "/")
	return slices.ContainsFunc(all, func(l loss) bool {
		prefix, _ := cutDevice(l.prefix)
		levels := strings.Split(prefix, "/")
		for i, level := range levels {
			switch {
			case i == len(wanted):
				return false
			case wanted[i] == "#":
				return true
			case wanted[i] != "+" && wanted[i] != level && (i < len(levels)-1 || !strings.HasPrefix(wanted[i], level)):
				return false
			}
		}
		return true
	})
}
