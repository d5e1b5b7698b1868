package connector

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file changes where a connector gets its messages: from subscriptions, or from a history. A change applies to new
// messages only. So what it has not read of a history stays with a former reader, which has the old filters and an end.
//
// Former readers take turns before all others. Subscriptions cannot wait, so their messages are held in the queue's tail
// meanwhile, and the pages of former readers go into the head.

func isFormerReader(r *shoalpb.Subscription) bool { return names.IsFormer(r.Filter) }

// presentReader returns the reader of the definition, nil if that has no history.
func presentReader(rs history.Readers) *shoalpb.Subscription {
	for _, r := range rs.All() {
		if !isFormerReader(r) { // that of a rewind follows it
			return r
		}
	}
	return nil
}

// IsRewind reports whether r reads what c has queued before. c may be nil.
func (c *Connector) IsRewind(r *shoalpb.Subscription) bool {
	return c != nil && (r.History.UntilUs != 0 || r.History.End != nil && !isFormerReader(r))
}

// HoldsTail reports whether c has only former readers. c may be nil.
func (c *Connector) HoldsTail(rs history.Readers) bool {
	return c != nil && rs.Len() > 0 && isFormerReader(rs.All()[rs.Len()-1])
}

// HasTurn reports whether the reader at an index may queue messages. c may be nil.
func (c *Connector) HasTurn(rs history.Readers, i int) bool {
	first := rs.All()[0]
	return c == nil || !isFormerReader(first) || i == 0 && first.History.End != nil
}

// SetSource adapts the readers to a definition. It returns the reader that the session must have from now on, or nil for
// subscriptions. hasTail says that its queue has records.
func (c *Connector) SetSource(rs *history.Readers, command *shoalpb.ConnectorCommand, hasTail bool, now uint64) *shoalpb.Subscription {
	var want *shoalpb.HistoryCursor
	if h := command.History; h != nil {
		want = &shoalpb.HistoryCursor{Name: h.Name, Filters: command.Filters, Excluded: command.Excluded, SinceUs: h.SinceUs}
		want.Id, want.Offset = h.Id, h.Offset // neither occurs before logformat.FormatLightQueues
	}
	// Neither a mark nor a former reader occurs before logformat.FormatLastWord.
	switch present := presentReader(*rs); {
	case c.HoldsTail(*rs): // the change would put new messages before older ones, so the owner asks again later
		want = nil
	case present == nil:
	case command.Former != nil:
		if want == nil && hasTail { // likewise: those records are older than the unread messages
			want = &shoalpb.HistoryCursor{Name: present.History.Name, Filters: command.Filters, Excluded: command.Excluded}
		}
		c.keepUnread(rs, present, want, command.Former, now)
	case present.History.Name != want.GetName():
		rs.Clear()
	}
	if want == nil {
		return nil
	}
	return &shoalpb.Subscription{Filter: names.Topic(want.Name), Qos: 1, History: want}
}

// keepUnread makes former readers of what the present one has yet to read before mark, and moves want behind that. want is
// nil for subscriptions.
func (c *Connector) keepUnread(rs *history.Readers, present *shoalpb.Subscription, want *shoalpb.HistoryCursor, mark *shoalpb.HistoryMark, now uint64) {
	was := present.History
	stays := want.GetName() == was.Name
	if stays && (mark.Id == 0 || slices.Equal(want.Filters, was.Filters) && slices.Equal(want.Excluded, was.Excluded)) {
		return
	}
	if i := slices.Index(rs.All(), present); !stays && i+1 < rs.Len() {
		rewind := rs.All()[i+1]
		rs.Remove(rewind.Filter)
		addFormerReader(rs, rewind.History)
	}
	rs.Remove(present.Filter)
	rest := proto.CloneOf(was)
	if mark.Id == 0 || rest.Id != 0 && rest.Id != mark.Id { // its history was removed, and the loss is not counted yet
		rest.End = new(uint64(math.MaxUint64))
		if addFormerReader(rs, rest); mark.Id == 0 {
			return
		}
		rest = proto.CloneOf(was)
	}
	if rest.Id != mark.Id {
		rest.Id, rest.Offset = mark.Id, mark.First
	}
	if want == nil {
		addFormerReader(rs, rest)
		c.state.Overlap = &shoalpb.ConnectorOverlap{Begin: mark, BeginAt: now}
		return
	}
	if rest.Offset < mark.End {
		rest.End = new(mark.End)
		addFormerReader(rs, rest)
	}
	if stays {
		want.Id, want.Offset, want.SinceUs = mark.Id, max(rest.Offset, mark.End), was.SinceUs
	}
}

// addFormerReader adds a reader behind the other former ones.
func addFormerReader(rs *history.Readers, c *shoalpb.HistoryCursor) {
	last := 0
	for _, r := range rs.All() {
		if number, ok := strings.CutPrefix(r.Filter, names.FormerPrefix); ok {
			last, _ = strconv.Atoi(number)
		}
	}
	rs.Set(&shoalpb.Subscription{Filter: fmt.Sprintf("%s%09d", names.FormerPrefix, last+1), Qos: 1, History: c})
}

// Rewind returns a second reader, for a range of what the present one has passed. It returns nil if there is no present one.
func Rewind(rs history.Readers, times *shoalpb.HistoryCursor) *shoalpb.Subscription {
	present := presentReader(rs)
	if present == nil || times == nil {
		return nil
	}
	first := present.History
	return &shoalpb.Subscription{Filter: names.Topic(first.Name) + "/again", Qos: 1, History: &shoalpb.HistoryCursor{
		Name: first.Name, Filters: first.Filters, Excluded: first.Excluded, SinceUs: times.SinceUs, UntilUs: times.UntilUs, End: new(first.Offset),
	}}
}
