package broker

import (
	"slices"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ExpiryLimits are the longest Message Expiry Intervals of topics. They apply where a message enters the cluster, so all
// that follows treats it as if its publisher had set the interval. The zero value and nil limit nothing. Safe for
// concurrent use.
type ExpiryLimits struct {
	current atomic.Pointer[expiryTable] // nil if it would be empty
}

type expiryTable struct {
	filters  []string
	byFilter topic.Trie[uint32]
}

// Set replaces the limits by these seconds for valid Topic Filters.
func (l *ExpiryLimits) Set(seconds map[string]uint32) {
	var t *expiryTable
	for filter, n := range seconds {
		if t == nil {
			t = new(expiryTable)
		}
		t.filters = append(t.filters, filter)
		t.byFilter.Set(filter, n)
	}
	l.current.Store(t)
}

// Intersects reports whether some topic of a Topic Filter has a limit.
func (l *ExpiryLimits) Intersects(filter string) bool {
	if l == nil {
		return false
	}
	t := l.current.Load()
	return t != nil && slices.ContainsFunc(t.filters, func(f string) bool { return topic.Intersects(f, filter) })
}

// shorten is Apply for the fields of a packet.
func (l *ExpiryLimits) shorten(name string, has bool, seconds uint32) (bool, uint32) {
	if l == nil {
		return has, seconds
	}
	if t := l.current.Load(); t != nil {
		t.byFilter.Match(name, func(limit uint32) bool {
			if !has || limit < seconds {
				has, seconds = true, limit
			}
			return true
		})
	}
	return has, seconds
}

// Apply gives m the shortest of its own interval and those of the filters that match its topic.
func (l *ExpiryLimits) Apply(m *shoalpb.Message) {
	if has, seconds := l.shorten(m.Topic, false, 0); has && (m.ExpiryMs == nil || *m.ExpiryMs > uint64(seconds)*1000) {
		m.ExpiryMs = message.ExpiryMillis(seconds)
	}
}
