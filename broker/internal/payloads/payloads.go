// Package payloads deduplicates large payloads in memory. If a thousand slow clients of a node wait for the same
// firmware image, their queues share one copy.
//
// A Table finds payloads by their content. Comparing pointers would not do, because a message that comes from another
// node or from a disk is a new copy for each session. Each queue or output that keeps large payloads has a Holder.
//
// The counts of references only decide what the Table finds and reports. The garbage collector frees the memory, so a
// payload stays valid after its release.
//
// The lock of a Table guards only its maps and counts, and may be taken under any other.
package payloads

import (
	"bytes"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
)

// LargeBytes is the size from which a payload is shared. It then takes a write of its own, which costs more than
// copying a smaller one would.
const LargeBytes = 32 << 10

// IsLarge reports whether a payload is worth sharing.
func IsLarge(payload []byte) bool { return len(payload) >= LargeBytes }

// Table has the large payloads of a node. Safe for concurrent use.
type Table struct {
	seed  maphash.Seed
	bytes *atomic.Int64

	mu sync.Mutex
	// byAddress has all entries. byHash has only one of those whose hashes collide.
	byAddress map[*byte]*entry
	byHash    map[uint64]*entry
}

type entry struct {
	payload []byte // immutable, like hash
	hash    uint64
	holders int // guarded by Table.mu
}

// NewTable returns an empty Table, which counts the memory of its payloads in bytes.
func NewTable(bytes *atomic.Int64) *Table {
	return &Table{seed: maphash.MakeSeed(), bytes: bytes, byAddress: map[*byte]*entry{}, byHash: map[uint64]*entry{}}
}

// acquire returns the entry with the content of payload, and adds a holder to it. It hashes, compares and copies
// without the lock. A payload that is lent must not be kept.
func (t *Table) acquire(payload []byte, isLent bool) *entry {
	t.mu.Lock()
	e := t.byAddress[&payload[0]]
	t.mu.Unlock()
	if e != nil && len(e.payload) == len(payload) {
		return t.add(e)
	}
	hash := maphash.Bytes(t.seed, payload)
	t.mu.Lock()
	e = t.byHash[hash]
	t.mu.Unlock()
	if e == nil || !bytes.Equal(e.payload, payload) {
		// Goroutines that get here at the same time each make a copy. Later ones find the last of these.
		if e = (&entry{payload: payload, hash: hash}); isLent {
			e.payload = bytes.Clone(payload)
		}
	}
	return t.add(e)
}

// add adds a holder to e, which is new, or may have lost its last holder since it was found.
func (t *Table) add(e *entry) *entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e.holders++; e.holders == 1 {
		t.byAddress[&e.payload[0]], t.byHash[e.hash] = e, e
		t.bytes.Add(int64(cap(e.payload)))
	}
	return e
}

func (t *Table) release(e *entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e.holders--; e.holders > 0 {
		return
	}
	delete(t.byAddress, &e.payload[0])
	if t.byHash[e.hash] == e {
		delete(t.byHash, e.hash)
	}
	t.bytes.Add(-int64(cap(e.payload)))
}

// Holder has the payloads that one queue or output keeps. A nil Holder holds nothing, and allows all but Hold. Not safe
// for concurrent use.
type Holder struct {
	table *Table
	held  map[*byte]hold // nil for none
	bytes int
}

type hold struct {
	entry *entry
	times int
}

// NewHolder returns a Holder without payloads.
func (t *Table) NewHolder() *Holder { return &Holder{table: t} }

// Hold returns the shared copy of a large payload, which is read only. It does not keep its argument.
func (h *Holder) Hold(payload []byte) (shared []byte) { return h.hold(h.table.acquire(payload, true)) }

// Adopt is Hold for a payload that never changes, which saves the copy.
func (h *Holder) Adopt(payload []byte) (shared []byte) {
	return h.hold(h.table.acquire(payload, false))
}

func (h *Holder) hold(e *entry) (shared []byte) {
	times := h.held[&e.payload[0]].times
	if times > 0 { // a Holder counts once
		h.table.release(e)
	}
	if h.held == nil {
		h.held = map[*byte]hold{}
	}
	h.held[&e.payload[0]] = hold{e, times + 1}
	h.bytes += len(e.payload)
	return slices.Clip(e.payload)
}

// Release undoes one Hold that has returned shared. It ignores all other slices.
func (h *Holder) Release(shared []byte) {
	if h == nil || !IsLarge(shared) {
		return
	}
	x, ok := h.held[&shared[0]]
	if !ok {
		return
	}
	h.bytes -= len(shared)
	if x.times--; x.times > 0 {
		h.held[&shared[0]] = x
		return
	}
	h.table.release(x.entry)
	if delete(h.held, &shared[0]); len(h.held) == 0 {
		h.held = nil
	}
}

// ReleaseAll undoes every Hold.
func (h *Holder) ReleaseAll() {
	if h == nil {
		return
	}
	for _, x := range h.held {
		h.table.release(x.entry)
	}
	h.held, h.bytes = nil, 0
}

// Bytes returns the size of the payloads, each as often as it is held.
func (h *Holder) Bytes() int {
	if h == nil {
		return 0
	}
	return h.bytes
}

// Portion returns the memory of the payloads, each divided by the number of its Holders.
func (h *Holder) Portion() (bytes int) {
	if h.Bytes() == 0 {
		return 0
	}
	h.table.mu.Lock()
	defer h.table.mu.Unlock()
	for _, x := range h.held {
		bytes += cap(x.entry.payload) / x.entry.holders
	}
	return bytes
}
