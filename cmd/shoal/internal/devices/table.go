package devices

import (
	"strings"
	"sync"

	"github.com/google/btree"
)

// entry is a record in memory. Only data is stored.
type entry struct {
	data string // the key, then the encoded record
	// peers has a bit for each other node that has reported a connection, and open counts those
	// of this node.
	peers uint64
	// version is table.version at the last change that this node made itself.
	version uint32
	keyLen  uint16
	open    uint8
	unsaved change
}

// change says how an entry differs from the file.
type change uint8

const (
	unchanged      change = iota
	changedTraffic        // only in counts, and in times that are recent
	changedFacts
)

func newEntry(key string) *entry {
	return &entry{data: key, keyLen: uint16(min(len(key), maxKeyBytes+1))}
}

func (e *entry) key() string       { return e.data[:e.keyLen] }
func (e *entry) body() string      { return e.data[e.keyLen:] }
func (e *entry) bytes() int        { return entryBytes + len(e.data) }
func (e *entry) isConnected() bool { return e.open > 0 || e.peers != 0 }

func (e *entry) record() record {
	r, _ := decodeRecord(e.body()) // only a new entry has no valid body, and its record is empty
	return r
}

// encode stores r, and reports whether that is a change.
func (e *entry) encode(r *record) bool {
	var buffer [256]byte
	b := r.appendTo(append(buffer[:0], e.key()...))
	if string(b) == e.data {
		return false
	}
	e.data = string(b)
	return true
}

// origin says who made a change. Other nodes fetch only local ones.
type origin bool

const (
	local  origin = true
	copied origin = false
)

// table has the records of all devices, in the order of their keys. Registry.mu guards it.
type table struct {
	entries         *btree.BTreeG[*entry]
	bytes, maxBytes int
	isUser          func(name string) bool
	// version rises whenever a node fetches changes. changedAt and trimmedAt are its values at the
	// last local change and the last trim.
	version, changedAt, trimmedAt uint32
	// offered is the size of the entries that wanted room since the last trim.
	offered int
	// trimming is nil unless a trim is being prepared or done.
	trimming *trimming
	// overflowed is when there was last no room for a device that matters.
	overflowed int64
	// isDirty: some entry is unsaved. hasShrunk: entries were removed since the last save.
	isDirty, hasShrunk bool
	// sought is memory for find.
	sought entry
}

// spareRecords is memory for update. A burst of garbage makes the goroutines of messages help the collector.
var spareRecords = sync.Pool{New: func() any { return new(record) }}

const treeDegree = 32

func newTable(maxBytes int, isUser func(string) bool) *table {
	less := func(a, b *entry) bool { return a.key() < b.key() }
	return &table{entries: btree.NewG(treeDegree, less), maxBytes: maxBytes, isUser: isUser, version: 1, offered: maxBytes}
}

// find returns nil if there is no such entry.
func (t *table) find(key string) *entry {
	t.sought = *newEntry(key)
	e, _ := t.entries.Get(&t.sought)
	return e
}

// each calls f with the entries from a key on, until it returns false. f must not add or remove any.
func (t *table) each(from string, f func(*entry) bool) {
	t.entries.AscendGreaterOrEqual(newEntry(from), f)
}

// admit finds or adds an entry, which the caller must update. It returns nil if there is no room.
func (t *table) admit(key string, now int64) *entry {
	if e := t.find(key); e != nil || len(key) > maxKeyBytes {
		return e
	}
	t.offered = min(t.offered+entryBytes+len(key), t.maxBytes)
	if t.makeRoom(now); t.bytes >= t.maxBytes {
		t.overflowed = now
		return nil
	}
	e := t.ensure(key)
	t.trimming.noteNew(e, now)
	return e
}

// ensure is admit without a limit.
func (t *table) ensure(key string) *entry {
	e := t.find(key)
	if e == nil {
		e = newEntry(key)
		e.unsaved = changedFacts
		t.insert(e)
	}
	return e
}

func (t *table) insert(e *entry) {
	t.entries.ReplaceOrInsert(e)
	t.bytes += e.bytes()
}

// update changes the record of an entry.
func (t *table) update(e *entry, from origin, now int64, edit func(*record)) {
	before, old, r := *e, e.record(), spareRecords.Get().(*record)
	defer spareRecords.Put(r)
	*r = old
	if edit(r); !e.encode(r) {
		return
	}
	t.bytes += e.bytes() - before.bytes()
	e.unsaved, t.isDirty = max(e.unsaved, changedTraffic), true
	if r.facts != old.facts || !fitsAge(old.seen, r.seen, now) || !fitsAge(old.published, r.published, now) {
		e.unsaved = changedFacts
	}
	if from == local {
		t.markChanged(e)
	}
	if r.connection.user != old.connection.user {
		t.keepUser(&before, from, now)
	}
}

// markChanged lets the other nodes fetch an entry.
func (t *table) markChanged(e *entry) { e.version, t.changedAt = t.version, t.version }

// keepUser passes a client's record on to its user, who would otherwise seem never to have connected.
func (t *table) keepUser(e *entry, from origin, now int64) {
	if r := e.record(); strings.HasPrefix(e.key(), clientKind) && t.isUser(r.connection.user) {
		t.update(t.ensure(userKind+r.connection.user), from, now, func(u *record) { u.merge(r, now) })
	}
}
