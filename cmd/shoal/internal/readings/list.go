package readings

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// maxListBytes is about how large the rows of one history get as JSON. Further ones are counted in List.More.
	maxListBytes                  = 4 << 20
	rowJSON, valueJSON, trendJSON = 200, 100, 150
)

// Part is a query for one history.
type Part struct {
	Query
	History string
	// It has the topics that match one of Topics and none of Excluded, which other histories answer for.
	Topics, Excluded []string
}

// marks are what is wrong with a row.
type marks struct{ isOutside, isUnchecked, isStale bool }

func (m marks) match(only string) bool {
	isAny := only == "marked"
	return only == "" || m.isStale && (isAny || only == "stale") || m.isOutside && (isAny || only == "outside") || m.isUnchecked && (isAny || only == "unchecked")
}

// rank puts the gravest first.
func (m marks) rank() int {
	return slices.Index([]bool{m.isOutside, m.isUnchecked, m.isStale, true}, true)
}

func (q *Query) marksOfRow(r *Row) marks {
	m := marks{isStale: r.Stale, isUnchecked: r.Reading && q.StaleAfter > 0}
	for _, v := range r.Values {
		m.isOutside, m.isUnchecked = m.isOutside || v.Outside, m.isUnchecked || v.Unchecked
	}
	return m
}

// lister makes the answer to one Part.
type lister struct {
	*Part
	view    view
	nowUs   uint64
	limited []string // the fields with limits, sorted
	isFound []bool   // for each of these
}

// isStale also holds for a time that is too far ahead: a wrong clock must not keep a topic fresh.
func (l *lister) isStale() bool {
	wallUs := l.view.entry.wallUs
	return l.view.isOffline || l.StaleAfter > 0 && !l.view.isReading() && max(l.nowUs, wallUs)-min(l.nowUs, wallUs) > uint64(l.StaleAfter.Microseconds())
}

func (l *lister) check(f *fact) (isOutside, isUnchecked bool) {
	b, hasLimits := l.Limits[f.name]
	isUnchecked = hasLimits && (math.IsNaN(f.number) || f.unknown != "")
	return !isUnchecked && b.excludes(f.number), isUnchecked
}

func (l *lister) marks() marks {
	m := marks{isStale: l.isStale(), isUnchecked: l.StaleAfter > 0 && l.view.isReading()}
	for i, name := range l.limited {
		if f, ok := l.view.field(name); ok {
			isOutside, isUnchecked := l.check(&f)
			m.isOutside, m.isUnchecked, l.isFound[i] = m.isOutside || isOutside, m.isUnchecked || isUnchecked, true
		}
	}
	return m
}

func (o Order) keyOf(name string, wallUs uint64, m marks, f *fact) sortKey {
	key := sortKey{topic: name}
	if o.ProblemsFirst {
		key.rank = m.rank()
	}
	switch {
	case !o.ByField:
		key.number = -float64(wallUs)
	case f == nil:
		key.kind = kindMissing
	case math.IsNaN(f.number):
		key.kind, key.text = kindText, f.text
	default:
		key.number = f.number
	}
	return key
}

func (l *lister) key(m marks) sortKey {
	e := l.view.entry
	if l.Order.ByField {
		if f, ok := l.view.field(l.Order.Field); ok {
			return l.Order.keyOf(e.topic, e.wallUs, m, &f)
		}
	}
	return l.Order.keyOf(e.topic, e.wallUs, m, nil)
}

func (q *Query) keyOfRow(r *Row) sortKey {
	var f *fact
	if i := slices.IndexFunc(r.Values, func(v Value) bool { return q.Order.ByField && v.Field == q.Order.Field }); i >= 0 {
		if f = (&fact{number: math.NaN(), text: r.Values[i].Text}); r.Values[i].Number != nil {
			f.number = *r.Values[i].Number
		}
	}
	return q.Order.keyOf(r.Topic, uint64(r.Time.UnixMicro()), q.marksOfRow(r), f)
}

// list answers from what the index has. Unless isCurrent, the history may have messages that the index has not heard of.
func (x *index) list(p *Part, now time.Time, isCurrent bool) (a Answer) {
	x.sort()
	if a.IsExact, a.Full = true, x.losses.touch(p.Filter); len(x.unread) > 0 {
		a.SearchingBefore = time.UnixMicro(int64(x.unread[len(x.unread)-1].wallUs)).UTC()
	}
	if a.Full {
		a.FullAt = strings.ToValidUTF8(slices.MaxFunc(x.losses, func(a, b loss) int { return cmp.Compare(a.end, b.end) }).prefix, "")
	}
	l := lister{p, view{index: x, frontier: x.frontier()}, uint64(now.UnixMicro()), slices.Sorted(maps.Keys(p.Limits)), make([]bool, len(p.Limits))}
	if !isCurrent {
		l.view.frontier = math.MaxUint64
	}
	search, kept := strings.ToLower(p.Search), &shoalpb.HistoryCursor{Filters: p.Topics, Excluded: p.Excluded}
	best := bestEntries{order: p.Order, limit: p.Limit}
	after, isEqual := slices.BinarySearchFunc(x.entries, p.After, func(e *entry, name string) int { return compareTopics(e.topic, name) })
	after += rankOf(isEqual)
	for i, e := range x.entries {
		if p.Client != "" && e.publisher != p.Client || p.Filter != "" && !topic.MatchOne(p.Filter, e.topic) ||
			search != "" && !strings.Contains(strings.ToLower(e.topic), search) || !history.Selects(kept, e.topic) {
			continue
		}
		l.view.open(e)
		m := l.marks()
		a.Topics, a.Stale, a.Outside, a.Unchecked = a.Topics+1, a.Stale+rankOf(m.isStale), a.Outside+rankOf(m.isOutside), a.Unchecked+rankOf(m.isUnchecked)
		if i >= after && m.match(p.Only) {
			best.offer(keyedEntry{l.key(m), e})
			a.More++
		}
	}
	for i, name := range l.limited {
		if !l.isFound[i] {
			a.Unmatched = append(a.Unmatched, name)
		}
	}
	for size, rows := 0, best.trim(); len(rows) > 0 && size < maxListBytes; rows = rows[1:] {
		l.view.open(rows[0].entry)
		r := l.row()
		a.Items, a.More, size = append(a.Items, r), a.More-1, size+r.jsonBytes()
	}
	return a
}

func (r *Row) jsonBytes() int {
	n := rowJSON + len(r.Topic) + len(r.Publisher)
	for _, v := range r.Values {
		n += valueJSON + len(v.Field) + len(v.Text) + trendJSON*rankOf(v.Trend != nil)
	}
	return n
}

// bestEntries keeps the first entries in an order. Those that are equal stay in the order in which they were offered.
type bestEntries struct {
	order     Order
	limit     int
	list      []keyedEntry
	isTrimmed bool // the first limit entries are sorted
}

type keyedEntry struct {
	key   sortKey
	entry *entry
}

func (b *bestEntries) offer(e keyedEntry) {
	if b.order == (Order{}) && len(b.list) == b.limit { // the index has this order
		return
	}
	if b.isTrimmed && b.order.compare(&e.key, &b.list[b.limit-1].key) >= 0 {
		return
	}
	if b.list = append(b.list, e); len(b.list) == 2*b.limit {
		b.list, b.isTrimmed = b.trim(), true
	}
}

func (b *bestEntries) trim() []keyedEntry {
	slices.SortStableFunc(b.list, func(x, y keyedEntry) int { return b.order.compare(&x.key, &y.key) })
	return b.list[:min(len(b.list), b.limit)]
}

func (l *lister) age(wallUs uint64) uint64 { return (l.nowUs - min(wallUs, l.nowUs)) / 1e6 }

func (l *lister) row() Row {
	v, e := &l.view, l.view.entry
	r := Row{
		Topic: e.topic, History: l.History, Time: time.UnixMicro(int64(e.wallUs)).UTC(), AgeSeconds: l.age(e.wallUs), Publisher: e.publisher,
		Stale: l.isStale(), Offline: v.isOffline, Reading: v.isReading(), Cut: v.isCut(), Values: []Value{},
	}
	if len(l.Fields) == 0 {
		for _, f := range v.all() {
			if !f.isHidden {
				r.Values = append(r.Values, l.value(&f))
			}
		}
	}
	asked := slices.Concat(l.Fields, l.limited)
	if l.Order.ByField {
		asked = append(asked, l.Order.Field)
	}
	for _, name := range asked {
		f, ok := v.field(name)
		if i := slices.IndexFunc(r.Values, func(x Value) bool { return x.Field == name }); ok && i < 0 {
			r.Values = append(r.Values, l.value(&f))
		} else if ok {
			r.Values[i] = l.value(&f)
		}
	}
	return r
}

func (l *lister) value(f *fact) Value {
	e, v := l.view.entry, Value{Field: f.name, Text: f.text, Unknown: f.unknown}
	if v.Outside, v.Unchecked = l.check(f); !math.IsNaN(f.number) {
		if v.Number = new(f.number); !l.NoTrends {
			v.Trend = e.chart().line(f)
		}
	}
	if f.end != e.end {
		v.Time, v.AgeSeconds = time.UnixMicro(int64(f.wallUs)).UTC(), new(l.age(f.wallUs))
	}
	return v
}
