package history

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// A reader has a cursor instead of a route. While its client is connected, the leader reads pages at the cursor and proposes
// them, so the entries of the queue and the cursor are committed together.

// ReaderOverhead is the memory of a reader besides its filter: two messages of protobuf, and a place in its session.
const ReaderOverhead = 500

// IsReader reports whether a subscription is to a history.
func IsReader(sub *shoalpb.Subscription) bool { return sub.History != nil }

// ReaderBytes returns what readers cost their user. Cursors repeat the filter.
func ReaderBytes(list ...*shoalpb.Subscription) (size int) {
	for _, r := range list {
		size += ReaderOverhead + 2*len(r.Filter)
	}
	return size
}

// Readers are those of one session, whose row the caller touches before it changes them. The zero value has none.
type Readers struct{ list []*shoalpb.Subscription }

// All returns the readers, ascending by filter. The list is read only, and valid until the next change.
func (rs Readers) All() []*shoalpb.Subscription { return rs.list }

// Len counts the readers.
func (rs Readers) Len() int { return len(rs.list) }

// Find returns the reader with a filter, or nil.
func (rs Readers) Find(filter string) *shoalpb.Subscription {
	if i, has := rs.index(filter); has {
		return rs.list[i]
	}
	return nil
}

func (rs Readers) index(filter string) (int, bool) {
	return slices.BinarySearchFunc(rs.list, filter, func(r *shoalpb.Subscription, filter string) int { return strings.Compare(r.Filter, filter) })
}

// Set adds a reader, or changes the options of one. That keeps its position, or every reconnect would begin again.
func (rs *Readers) Set(want *shoalpb.Subscription) (existed bool) {
	i, existed := rs.index(want.Filter)
	if !existed {
		rs.list = slices.Insert(rs.list, i, want)
		return false
	}
	was := rs.list[i].History
	want = proto.CloneOf(want)
	want.History.Id, want.History.Offset, want.History.SinceUs, want.History.Missed = was.Id, was.Offset, was.SinceUs, was.Missed
	rs.list[i] = want
	return true
}

// IsAt reports whether there is a reader with this filter and cursor. Otherwise a page for it is late or repeated.
func (rs Readers) IsAt(filter string, c *shoalpb.HistoryCursor) bool {
	r := rs.Find(filter)
	return r != nil && proto.Equal(r.History, c)
}

// Move gives another cursor to the reader with a filter, which must exist.
func (rs *Readers) Move(filter string, to *shoalpb.HistoryCursor) {
	i, _ := rs.index(filter)
	rs.list[i] = proto.CloneOf(rs.list[i])
	rs.list[i].History = to
}

// Remove reports whether there was a reader with a filter.
func (rs *Readers) Remove(filter string) bool {
	i, has := rs.index(filter)
	if !has {
		return false
	}
	if rs.list = slices.Delete(rs.list, i, i+1); len(rs.list) == 0 {
		rs.Clear()
	}
	return true
}

// Clear removes all readers.
func (rs *Readers) Clear() { rs.list = nil }
