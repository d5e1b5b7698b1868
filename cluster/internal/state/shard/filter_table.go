package shard

import (
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
)

// filterTable has the Topic Filters with durable subscribers.
type filterTable struct {
	plain topic.Trie[*filter]
	// shared are those of Shared Subscriptions, which shards do not match. Package share has their routes and rows.
	shared map[string]*filter
}

// len counts the filters of both sorts.
func (t *filterTable) len() int { return t.plain.Len() + len(t.shared) }

// find returns the record of a filter, nil if there is none.
func (t *filterTable) find(name string) *filter {
	if isShared(name) {
		return t.shared[name]
	}
	f, _ := t.plain.Lookup(name)
	return f
}

// findOrAdd returns the record of a filter; it makes one without subscribers if there is none.
func (t *filterTable) findOrAdd(name string) *filter {
	if f := t.find(name); f != nil {
		return f
	}
	f := &filter{name: strings.Clone(name)}
	if isShared(name) {
		t.shared[f.name] = f
	} else {
		t.plain.Set(f.name, f)
	}
	return f
}

// each visits all filters, in an order that depends only on their names.
func (t *filterTable) each(yield func(*filter) bool) {
	more := true
	t.plain.All(func(_ string, f *filter) bool {
		more = yield(f)
		return more
	})
	for _, name := range slices.Sorted(maps.Keys(t.shared)) {
		if more = more && yield(t.shared[name]); !more {
			return
		}
	}
}
