package backlog

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Apply cannot search a tail. So its marks say up to which offset it has records of each sort.

const (
	// MaxShareMarks is how many Shared Subscriptions the marks of a tail name. anyShare stands for all others.
	MaxShareMarks = 16
	anyShare      = ""
)

// mark records the sort of the newest record, which lies before end. share is "" unless it is shared. The caller has touched the session.
func (t *tail) mark(isQoS0 bool, share string, end uint64) {
	if isQoS0 {
		t.marks.Qos0End = end
	}
	if share == "" {
		t.marks.UnsharedEnd = end
		return
	}
	mark := t.markOf(share)
	if mark == nil && len(t.marks.Shares) >= MaxShareMarks {
		share, mark = anyShare, t.markOf(anyShare)
	}
	if mark == nil {
		mark = &shoalpb.ShareMark{Share: strings.Clone(share)}
		t.marks.Shares = append(t.marks.Shares, mark)
	}
	mark.End = end
}

// followCursor must be called after records have left the tail of a queue, if it has one. The caller has touched the session.
func (st *Store) followCursor(h Handle) {
	if t := h.tail(); t != nil {
		t.marks.Shares = slices.DeleteFunc(t.marks.Shares, func(mark *shoalpb.ShareMark) bool { return mark.End <= t.spool.Cursor() })
		st.report(h, Event{Kind: CursorMoved, To: t.spool.Cursor()})
	}
}

// shares returns the Shared Subscriptions of which t may have records. Like the following methods, it accepts a nil tail.
func (t *tail) shares() []*shoalpb.ShareMark {
	if t == nil {
		return nil
	}
	return t.marks.Shares
}

// AddShared counts messages of a Shared Subscription, of which the oldest has waited for ageMs. share is "" if it is not known.
type AddShared = func(share string, messages int, ageMs uint64)

// CountTailShares calls add once for each Share Name in the tail. The marks only say where its last record is, so all records before
// that one count. That is exact if the tail has no others.
func (q *Queue) CountTailShares(now uint64, add AddShared) {
	t := q.tail()
	if t.len() == 0 {
		return
	}
	last := map[string]*shoalpb.ShareMark{}
	for _, mark := range t.shares() {
		if name, _, _, _ := topic.ParseShare(mark.Share); mark.End > max(last[name].GetEnd(), t.spool.Cursor()) {
			last[name] = mark
		}
	}
	for _, mark := range last {
		add(mark.Share, min(int(mark.End-t.spool.Cursor()), t.len()), now-min(now, t.spool.Front().MinAt))
	}
}

func (t *tail) markOf(share string) *shoalpb.ShareMark {
	for _, mark := range t.shares() {
		if mark.Share == share {
			return mark
		}
	}
	return nil
}

func (t *tail) mayHaveShare(share string) bool {
	return t.markOf(share) != nil || t.markOf(anyShare) != nil
}

func (t *tail) mayHaveOtherShares(than string) bool {
	return slices.ContainsFunc(t.shares(), func(mark *shoalpb.ShareMark) bool { return mark.Share != than || mark.Share == anyShare })
}

func (t *tail) mayHaveQoS0() bool     { return t != nil && t.marks.Qos0End > t.spool.Cursor() }
func (t *tail) mayHaveUnshared() bool { return t != nil && t.marks.UnsharedEnd > t.spool.Cursor() }
