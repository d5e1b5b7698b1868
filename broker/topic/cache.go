package topic

import (
	"hash/maphash"
	"sync/atomic"
	"unsafe"
)

// Cache remembers the matches of Topic Names, up to a limit in bytes. Its owner calls Change
// with each Topic Filter whose subscriptions change. So an entry becomes invalid only when a
// filter that matches its name has changed.
//
// A full Cache is emptied: that is cheaper than recording which entries are used. An entry
// that would take more than 1/cacheShare of the limit is not stored, because it would
// displace many others.
//
// A Cache is not safe for concurrent use. Get, Now and Bytes may run at the same time as each
// other, but not at the same time as other methods.
type Cache[V any] struct {
	limit atomic.Int64
	bytes int
	// slots is a hash table with linear probing. Its length is a power of two, and at least a quarter
	// of the slots are free.
	slots []cacheEntry[V]
	count int
	seeds [2]maphash.Seed
	// changes holds the Topic Filters that changed last. now counts all changes, so the
	// latest is at now % len(changes).
	changes [cacheChanges]string
	now     uint64
}

// cacheEntry is an entry. Its value was correct after the change number at, and no later change
// has affected it. Get raises at.
type cacheEntry[V any] struct {
	key   cacheKey // zero if the slot is free
	at    atomic.Uint64
	value V
}

// cacheKey stands for a Topic Name: two hashes with seeds that nobody knows. With a million names
// it would take 10^20 years to find two with the same key. Comparing the names themselves would
// mean reading them from memory, which takes longer than the rest of Get.
type cacheKey [2]uint64

func (c *Cache[V]) key(name string) cacheKey {
	return cacheKey{maphash.String(c.seeds[0], name) | 1, maphash.String(c.seeds[1], name)}
}

// slot returns the slot that has a key, or the free one where it belongs.
func (c *Cache[V]) slot(key cacheKey) *cacheEntry[V] {
	for i := key[1]; ; i++ {
		if s := &c.slots[i&uint64(len(c.slots)-1)]; s.key == key || s.key == (cacheKey{}) {
			return s
		}
	}
}

// grow doubles the number of slots.
func (c *Cache[V]) grow() {
	old := c.slots
	c.slots = make([]cacheEntry[V], max(2*len(old), minCacheSlots))
	for i := range old {
		if o := &old[i]; o.key != (cacheKey{}) {
			s := c.slot(o.key)
			s.key, s.value = o.key, o.value
			s.at.Store(o.at.Load())
		}
	}
}

// NewCache makes a Cache that holds at most limit bytes.
func NewCache[V any](limit int) *Cache[V] {
	c := &Cache[V]{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}}
	c.SetLimit(limit)
	return c
}

// SetLimit changes how many bytes the Cache holds at most.
func (c *Cache[V]) SetLimit(limit int) {
	if c.limit.Store(int64(limit)); c.bytes > limit {
		c.Clear()
	}
}

// Now returns the number of changes so far, for Put.
func (c *Cache[V]) Now() uint64 { return c.now }

// Bytes returns the memory of the entries.
func (c *Cache[V]) Bytes() int { return c.bytes }

// Get returns the value for a Topic Name, if there is a valid one.
func (c *Cache[V]) Get(name string) (v V, ok bool) {
	if c.count == 0 {
		return v, false
	}
	e := c.slot(c.key(name))
	if e.key == (cacheKey{}) {
		return v, false
	}
	at := e.at.Load()
	if at == c.now {
		return e.value, true
	}
	if c.now-at > cacheChanges {
		return v, false
	}
	for i := at + 1; i <= c.now; i++ {
		if filter := c.changes[i%cacheChanges]; filter == "" || MatchOne(filter, name) {
			return v, false
		}
	}
	e.at.Store(c.now)
	return e.value, true
}

// Fits reports whether Put would store an entry. bytes is the size of the data that the value
// points to. It may be called at any time.
func (c *Cache[V]) Fits(bytes int) bool {
	return bytes+c.entryBytes() <= int(c.limit.Load())/cacheShare
}

// entryBytes is what an entry takes: two slots on average, because half of them are free.
func (c *Cache[V]) entryBytes() int { return 2 * int(unsafe.Sizeof(cacheEntry[V]{})) }

// Put stores v, which was correct at the time now. bytes is the size of the data that v
// points to. It does not keep the name.
func (c *Cache[V]) Put(name string, v V, bytes int, now uint64) {
	if !c.Fits(bytes) {
		return
	}
	bytes += c.entryBytes()
	if c.bytes+bytes > int(c.limit.Load()) {
		c.Clear()
	}
	if 4*(c.count+1) > 3*len(c.slots) {
		c.grow()
	}
	e := c.slot(c.key(name))
	if e.key == (cacheKey{}) {
		e.key = c.key(name)
		c.count++
	}
	e.value = v
	e.at.Store(now)
	// If this replaces an entry, the old one still counts until the next Clear. So Clear may
	// come too early, but never too late.
	c.bytes += bytes
}

// Change records that the value for a Topic Filter has changed.
func (c *Cache[V]) Change(filter string) {
	if len(filter) > maxCachedFilterBytes {
		filter = "" // affects every name
	}
	c.now++
	c.changes[c.now%cacheChanges] = filter
}

// Clear removes all entries.
func (c *Cache[V]) Clear() { c.slots, c.count, c.bytes = nil, 0, 0 }
