package shard

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	names "github.com/shoalmq/shoal/broker/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file changes where a connector gets its messages: from subscriptions, or from a history. A change applies to new
// messages only. So what it has not read of a history stays with a former reader, which has the old filters and an end.
//
// Former readers take turns before all others. Subscriptions cannot wait, so their messages are held in the queue's tail
// meanwhile, and the pages of former readers go into the head.

func isFormerReader(r *shoalpb.Subscription) bool { return names.IsFormer(r.Filter) }

// presentReader returns the reader of a connector's definition, nil if that has no history.
func (s *session) presentReader() *shoalpb.Subscription {
	for _, r := range s.readers().All() {
		if !isFormerReader(r) { // that of a rewind follows it
			return r
		}
	}
	return nil
}

// isRewind reports whether r reads what the connector s has queued before.
func (s *session) isRewind(r *shoalpb.Subscription) bool {
	return s.connector() != nil && (r.History.UntilUs != 0 || r.History.End != nil && !isFormerReader(r))
}

// holdsTail reports whether s is a connector that has only former readers.
func (s *session) holdsTail() bool {
	list := s.readers().All()
	return len(list) > 0 && s.connector() != nil && isFormerReader(list[len(list)-1])
}

// hasTurn reports whether the reader at an index may queue messages. A former one has to know its end.
func (s *session) hasTurn(i int) bool {
	first := s.readers().All()[0]
	return s.connector() == nil || !isFormerReader(first) || i == 0 && first.History.End != nil
}

// setSource gives a connector the subscriptions or the reader of a definition. The caller has touched s.
func (m *machine) setSource(s *session, c *shoalpb.ConnectorCommand) {
	var want *shoalpb.HistoryCursor
	if c.History != nil {
		want = &shoalpb.HistoryCursor{Name: c.History.Name, Filters: c.Filters, Excluded: c.Excluded, SinceUs: c.History.SinceUs}
		want.Id, want.Offset = c.History.Id, c.History.Offset // neither occurs before logformat.FormatLightQueues
	}
	if c.Former != nil || s.holdsTail() { // neither occurs before logformat.FormatLastWord
		want = m.keepUnread(s, c, want)
	} else if r := s.presentReader(); r != nil && r.History.Name != want.GetName() {
		m.removeReaders(s)
	}
	if want == nil {
		m.replaceSubscriptions(s, c.Filters, &shoalpb.Subscription{Qos: 1 + uint32(boolToInt(c.Bridge)), NoLocal: c.Bridge, RetainHandling: 2})
		return
	}
	m.replaceSubscriptions(s, nil, nil)
	m.setReader(s, &shoalpb.Subscription{Filter: names.Topic(want.Name), Qos: 1, History: want})
}

// keepUnread makes former readers of what want would not read. It returns the cursor to go on with, nil for subscriptions.
// That is of the present source if the change would put new messages before older ones. The owner then asks again later.
func (m *machine) keepUnread(s *session, c *shoalpb.ConnectorCommand, want *shoalpb.HistoryCursor) *shoalpb.HistoryCursor {
	present := s.presentReader()
	if present == nil {
		if s.holdsTail() {
			return nil
		}
		return want
	}
	was, mark := present.History, c.Former
	if want == nil && s.queue.TailLen() > 0 { // those records are older than the unread messages
		want = &shoalpb.HistoryCursor{Name: was.Name, Filters: c.Filters, Excluded: c.Excluded}
	}
	stays := want.GetName() == was.Name
	if stays && (mark.Id == 0 || slices.Equal(want.Filters, was.Filters) && slices.Equal(want.Excluded, was.Excluded)) {
		return want
	}
	if i := slices.Index(s.readers().All(), present); !stays && i+1 < s.readers().Len() {
		rewind := s.readers().All()[i+1]
		m.removeReader(s, rewind.Filter)
		m.addFormerReader(s, rewind.History)
	}
	m.removeReader(s, present.Filter)
	rest := proto.CloneOf(was)
	if mark.Id == 0 || rest.Id != 0 && rest.Id != mark.Id { // its history was removed, and the loss is not counted yet
		rest.End = new(uint64(math.MaxUint64))
		if m.addFormerReader(s, rest); mark.Id == 0 {
			return want
		}
		rest = proto.CloneOf(was)
	}
	if rest.Id != mark.Id {
		rest.Id, rest.Offset = mark.Id, mark.First
	}
	if want == nil {
		m.addFormerReader(s, rest)
		s.connector().Overlap = &shoalpb.ConnectorOverlap{Begin: mark, BeginAt: m.now.Clock}
		return nil
	}
	if rest.Offset < mark.End {
		rest.End = new(mark.End)
		m.addFormerReader(s, rest)
	}
	if stays {
		want.Id, want.Offset, want.SinceUs = mark.Id, max(rest.Offset, mark.End), was.SinceUs
	}
	return want
}

// addFormerReader adds a reader behind the other former ones.
func (m *machine) addFormerReader(s *session, c *shoalpb.HistoryCursor) {
	last := 0
	for _, r := range s.readers().All() {
		if number, ok := strings.CutPrefix(r.Filter, names.FormerPrefix); ok {
			last, _ = strconv.Atoi(number)
		}
	}
	m.setReader(s, &shoalpb.Subscription{Filter: fmt.Sprintf("%s%09d", names.FormerPrefix, last+1), Qos: 1, History: c})
}

// rewindConnector gives a connector a second reader, for a range of what its present one has passed.
func (m *machine) rewindConnector(s *session, times *shoalpb.HistoryCursor) *shoalpb.Answer {
	if s.presentReader() == nil || times == nil {
		return refuse(shoalpb.Code_CODE_UNKNOWN_ID)
	}
	first := s.presentReader().History
	again := &shoalpb.Subscription{Filter: names.Topic(first.Name) + "/again", Qos: 1, History: &shoalpb.HistoryCursor{
		Name: first.Name, Filters: first.Filters, Excluded: first.Excluded, SinceUs: times.SinceUs, UntilUs: times.UntilUs, End: new(first.Offset),
	}}
	m.removeReader(s, again.Filter)
	m.setReader(s, again)
	return nil
}
