package readings

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
)

const (
	// maxListBytes is about how large the rows of one history get as JSON. Further ones are counted in List.More.
	maxListBytes                              = 4 << 20
	rowJSON, valueJSON, trendJSON, windowJSON = 200, 100, 150, 150
)

// Part is a query for one history.
type Part struct {
	Query
	History string
	// It has the topics that match one of Topics and none of Excluded, which other histories answer for.
	Topics, Excluded []string
	// Shared has the keys of other histories. Unless KnowsShared, the leader goes on with those that it was given last, because
	// each change makes a new index.
	Shared      []definition.SharedKeys `json:",omitempty"`
	KnowsShared bool                    `json:",omitempty"`
}

// marks are what is wrong with a row.
type marks struct{ isOutside, isUnchecked, isStale, isSkipped bool }

func (m marks) match(only string) bool {
	isAny := only == "marked"
	return only == "" || m.isStale && (isAny || only == "stale") || m.isOutside && (isAny || only == "outside") || m.isUnchecked && (isAny || only == "unchecked")
}

// rank puts the gravest first.
func (m marks) rank() int {
	return slices.Index([]bool{m.isOutside, m.isUnchecked, m.isStale, true}, true)
}

func (q *Query) marksOfRow(r *Row) marks {
	m := marks{isStale: r.Stale, isUnchecked: r.Reading && q.StaleAfter > 0, isSkipped: len(q.Limits) > 0}
	for _, v := range r.Values {
		_, hasLimits := q.Limits[v.Field]
		m.isOutside, m.isUnchecked, m.isSkipped = m.isOutside || v.Outside, m.isUnchecked || v.Unchecked, m.isSkipped && !hasLimits
	}
	return m
}

// lister makes the answer to one Part.
type lister struct {
	*Part
	view     view
	nowUs    uint64
	limited  []string // the fields with limits, sorted
	isFound  []bool   // for each of these
	similar  []string // see List.Similar
	asked    []string // Fields, and then those of Limits and Order
	search   string   // in lower case
	found    []string // a buffer
	notKept  []string // the filters of Part.Excluded that name no device
	excluded []exclusion

	window   *window  // may be nil
	extremes extremes // of the last field
	// looksBack: a doubt wants a number from before the window.
	looksBack bool
	// disagreement is nil unless two histories have different keys for one of the topics.
	disagreement error
}

// isStale also holds for a time that is too far ahead: a wrong clock must not keep a topic fresh.
func (l *lister) isStale() bool {
	wallUs := l.view.entry.wallUs
	return l.view.isOffline || l.StaleAfter > 0 && !l.view.isReading() && max(l.nowUs, wallUs)-min(l.nowUs, wallUs) > uint64(l.StaleAfter.Microseconds())
}

func (l *lister) check(f *fact) (isOutside, isUnchecked bool) {
	b, hasLimits := l.Limits[f.name]
	if !hasLimits {
		return false, false
	}
	isUnchecked = f.unknown != "" || math.IsNaN(f.number) && !f.isAnswered
	isOutside = !isUnchecked && b.excludes(f.number)
	if w := f.window; w != nil {
		isOutside, isUnchecked = isOutside || b.excludesSome(w.extent()), isUnchecked || w.gap != ""
	}
	isInDoubt := f.doubtWithin(b) != "" && (!f.isAnswered || b.excludesSome(f.rivals))
	return isOutside, isUnchecked || isInDoubt && !isOutside
}

// judge adds to a fact of the open entry what only matters if it has limits. name is that of the field in its row.
func (l *lister) judge(f *fact, prefix, name string) {
	if _, hasLimits := l.Limits[name]; hasLimits {
		l.suspectRenaming(f, prefix, name)
		l.applyWindow(f, name)
		l.addRivalNames(f, prefix, name)
	}
}

// applyWindow adds the window to a fact of the open entry, until the next call. name is that of the field in its row.
func (l *lister) applyWindow(f *fact, name string) {
	if l.window == nil {
		return
	}
	i, _ := slices.BinarySearch(l.window.fields, name)
	l.extremes = l.window.extremes(&l.view, i, time.UnixMicro(int64(l.nowUs)))
	if f.window = &l.extremes; f.unknown == "" && !math.IsNaN(f.number) {
		f.window.add(sample{f.number, cmp.Or(f.sampleUs, f.wallUs)})
	}
	if f.window.gap != WindowReading && l.window.answerDoubt(&l.view, f, i) {
		f.window.gap, l.looksBack = WindowReading, true
	}
}

// finishWindow says in an answer what its window lacks.
func (l *lister) finishWindow(a *Answer) {
	w, x, now := l.window, l.view.index, time.UnixMicro(int64(l.nowUs))
	us := w.unreadUs(x, now)
	if us == 0 {
		w.looksBack = l.looksBack
	}
	if l.looksBack {
		us = w.frontier().wallUs
	}
	if us != 0 && a.SearchingBefore.IsZero() {
		a.SearchingBefore = time.UnixMicro(int64(us)).UTC()
	}
	if x.removedUs >= uint64(now.Add(-w.length).UnixMicro()) {
		a.Problems = append(a.Problems, problem(l.History, errShortHistory))
	}
}

// doubtWithin returns the doubt of a number that has these limits, or "".
func (f *fact) doubtWithin(b Bounds) Doubt {
	switch {
	case f.unknown != "":
		return ""
	case f.doubted == "" && f.hasRivals() && b.excludesSome(f.rivals):
		return f.rivalry
	}
	return f.doubted
}

func (f *fact) hasRivals() bool { return f.rivalry != "" && f.rivals.low <= f.rivals.high }

func (l *lister) marks() marks {
	m := marks{isStale: l.isStale(), isUnchecked: l.StaleAfter > 0 && l.view.isReading(), isSkipped: len(l.limited) > 0}
	l.found = l.found[:0]
	for i, name := range l.limited {
		if f, ok := l.view.field(name); ok {
			l.judge(&f, "", name)
			isOutside, isUnchecked := l.check(&f)
			m.isOutside, m.isUnchecked, l.isFound[i] = m.isOutside || isOutside, m.isUnchecked || isUnchecked, true
			m.isSkipped, l.found = false, append(l.found, name)
		}
	}
	if len(l.unfits([]member{{entry: l.view.entry}}, l.found)) > 0 {
		m.isUnchecked, m.isSkipped = true, false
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
	return q.Order.keyOf(r.Name(), uint64(r.Time.UnixMicro()), q.marksOfRow(r), f)
}

// list answers from what the index has. Unless isCurrent, the history may have messages that the index has not heard of.
func (x *index) list(p *Part, now time.Time, isCurrent bool) (a Answer) {
	x.sort()
	if a.Full = x.losses.touch(p.Filter); len(x.unread) > 0 {
		a.SearchingBefore = time.UnixMicro(int64(x.unread[len(x.unread)-1].wallUs)).UTC()
	}
	if a.Full {
		a.FullAt = strings.ToValidUTF8(slices.MaxFunc(x.losses, func(a, b loss) int { return cmp.Compare(a.end, b.end) }).prefix, "")
	}
	l := newLister(x, p, now)
	if a.KnowsUnfit = true; !isCurrent {
		l.view.frontier = math.MaxUint64
	}
	size := 0
	add := func(r Row) (hasRoom bool) {
		a.Items, a.More, size = append(a.Items, r), a.More-1, size+r.jsonBytes()
		return size < maxListBytes
	}
	if p.needsRows() {
		for _, group := range l.selectGroups(&a) {
			if !add(l.groupRow(group, l.asked, true)) {
				break
			}
		}
	} else {
		for _, e := range l.selectTopics(&a) {
			if l.view.open(e); !add(l.row()) {
				break
			}
		}
	}
	for i, name := range l.limited {
		if !l.isFound[i] {
			a.Unmatched = append(a.Unmatched, name)
		}
	}
	if a.Similar = l.similar; l.window != nil {
		l.finishWindow(&a)
	}
	if l.disagreement != nil {
		a.Problems = append(a.Problems, l.disagreement.Error())
	}
	if x.isBehind && p.After == "" { // a later page belongs to the question of the first one
		a.AsOf = x.roundAt.UTC()
		a.SearchingBefore = cmp.Or(a.SearchingBefore, a.AsOf)
	}
	return a
}

func newLister(x *index, p *Part, now time.Time) *lister {
	l := &lister{
		Part: p, view: view{index: x, frontier: x.frontier()}, nowUs: uint64(now.UnixMicro()),
		limited: slices.Sorted(maps.Keys(p.Limits)), isFound: make([]bool, len(p.Limits)),
		search: strings.ToLower(p.Search), window: x.windowFor(&p.Query),
	}
	for _, text := range p.Excluded {
		if x, ok := parseExclusion(text); ok {
			l.excluded = append(l.excluded, x)
		} else {
			l.notKept = append(l.notKept, text)
		}
	}
	if l.asked = slices.Concat(p.Fields, l.limited); p.Order.ByField {
		l.asked = append(l.asked, p.Order.Field)
	}
	return l
}

// selects reports whether the query wants an entry, which belongs to the row with this name.
func (l *lister) selects(e *entry, row string) bool {
	name, device := e.split()
	return (l.Client == "" || e.publisher == l.Client) && (l.Filter == "" || topic.MatchOne(l.Filter, name)) &&
		(l.search == "" || strings.Contains(strings.ToLower(row), l.search)) && (len(l.Topics) == 0 || matchesAny(l.Topics, name)) && !matchesAny(l.notKept, name) &&
		!slices.ContainsFunc(l.excluded, func(x exclusion) bool { return x.device == device && topic.MatchOne(x.filter, name) }) &&
		!l.view.index.isOnlyUnreadable(e)
}

func matchesAny(filters []string, name string) bool {
	return slices.ContainsFunc(filters, func(f string) bool { return definition.Matches(f, name) })
}

// count counts a row, and reports whether it is one to list.
func (l *List) count(m marks, only string, isAfterCursor bool) bool {
	isListed := isAfterCursor && m.match(only)
	l.Topics, l.Stale, l.Outside, l.Unchecked = l.Topics+1, l.Stale+rankOf(m.isStale), l.Outside+rankOf(m.isOutside), l.Unchecked+rankOf(m.isUnchecked)
	l.More, l.Skipped = l.More+rankOf(isListed), l.Skipped+rankOf(m.isSkipped)
	return isListed
}

// isDone reports whether a query that counts no further rows has its page, and knows that there is another one.
func (q *Query) isDone(l *List) bool { return q.NoCount && l.More > q.Limit }

// selectTopics counts the rows in a, and returns the first ones.
func (l *lister) selectTopics(a *Answer) []*entry {
	entries, best := l.view.index.entries, bestRows[*entry]{order: l.Order, limit: l.Limit}
	after, isEqual := slices.BinarySearchFunc(entries, l.After, func(e *entry, name string) int { return compareTopics(e.topic, name) })
	after += rankOf(isEqual)
	for i := after * rankOf(l.NoCount); i < len(entries) && !l.isDone(&a.List); i++ {
		e := entries[i]
		if l.view.index.hasExpired(e) || !l.selects(e, e.topic) {
			continue
		}
		l.noteDisagreement(e)
		l.view.open(e)
		if m := l.marks(); a.count(m, l.Only, i >= after) {
			best.offer(l.key(m), e)
		}
	}
	return best.first()
}

func (r *Row) jsonBytes() int {
	n := rowJSON + len(r.Topic) + len(r.Device) + len(r.Publisher)
	for _, v := range r.Values {
		n += valueJSON + len(v.Field) + len(v.Topic) + len(v.TopicField) + len(v.Text) + len(v.Advice) + trendJSON*rankOf(v.Trend != nil) + windowJSON*rankOf(v.Window != nil)
	}
	return n
}

// bestRows keeps the first rows in an order. They are offered by topic, and those that are equal stay in that order.
type bestRows[T any] struct {
	order     Order
	limit     int
	list      []keyedRow[T]
	isTrimmed bool // the first limit rows are sorted
}

type keyedRow[T any] struct {
	key sortKey
	row T
}

func (b *bestRows[T]) offer(key sortKey, row T) {
	if b.order == (Order{}) && len(b.list) == b.limit {
		return
	}
	if b.isTrimmed && b.order.compare(&key, &b.list[b.limit-1].key) >= 0 {
		return
	}
	if b.list = append(b.list, keyedRow[T]{key, row}); len(b.list) == 2*b.limit {
		b.list, b.isTrimmed = b.trim(), true
	}
}

func (b *bestRows[T]) trim() []keyedRow[T] {
	slices.SortStableFunc(b.list, func(x, y keyedRow[T]) int { return b.order.compare(&x.key, &y.key) })
	return b.list[:min(len(b.list), b.limit)]
}

func (b *bestRows[T]) first() (rows []T) {
	for _, r := range b.trim() {
		rows = append(rows, r.row)
	}
	return rows
}

func (l *lister) age(wallUs uint64) uint64 { return (l.nowUs - min(wallUs, l.nowUs)) / 1e6 }

// head returns the row of the open entry, without values.
func (l *lister) head() Row {
	v, e := &l.view, l.view.entry
	name, device := e.split()
	return Row{
		Topic: name, Device: device, History: l.History, Time: time.UnixMicro(int64(e.wallUs)).UTC(), AgeSeconds: l.age(e.wallUs), Publisher: e.publisher,
		Stale: l.isStale(), Offline: v.isOffline, Reading: v.isReading(), Cut: v.isCut(), Values: []Value{},
	}
}

func (l *lister) row() Row {
	r := l.head()
	r.Values = append(r.Values, l.values("", l.asked, len(l.Fields) == 0, true)...)
	l.addMissing(&r, []member{{entry: l.view.entry}}, true)
	return r
}

// values returns fields of the open entry, whose names begin with prefix in its row.
func (l *lister) values(prefix string, asked []string, withAll, isShown bool) (values []Value) {
	v := &l.view
	if withAll {
		for _, f := range v.all() {
			if !f.isHidden {
				f.name = joinField(prefix, f.name)
				values = append(values, l.value(&f, isShown))
			}
		}
	}
	for _, name := range asked {
		field, ok := cutField(prefix, name)
		if !ok {
			continue
		}
		f, ok := v.field(field)
		if ok {
			l.judge(&f, prefix, name)
		}
		// A topic that is named like the field must have a single value, or a field with limits of its own.
		if !ok && (field != "" || prefix == "" || len(l.limitedIn(prefix)) > 0) {
			continue
		}
		if !ok && v.index.hasExpired(v.entry) { // its last value was a text
			f.unknown, f.text = Expired, Expired.text()
		}
		f.name = name
		v.entry.noteAsked(l.GroupLevel)
		x := l.value(&f, isShown)
		if !ok && isShown && x.Unchecked && x.Unknown == Replaced {
			x.Advice = l.remedy(l.unfitOf(member{prefix: prefix, entry: v.entry}, name))
		}
		if i := slices.IndexFunc(values, func(x Value) bool { return x.Field == name }); i < 0 {
			values = append(values, x)
		} else {
			values[i] = x
		}
	}
	return values
}

func (l *lister) value(f *fact, isShown bool) Value {
	e, v := l.view.entry, Value{Field: f.name, Text: f.text, Unknown: f.unknown, Repeat: f.isRepeat}
	if f.window != nil {
		v.Window = f.window.within(l.Limits[f.name])
	}
	if v.Outside, v.Unchecked = l.check(f); !math.IsNaN(f.number) {
		if v.Number = new(f.number); isShown && !l.NoTrends {
			v.Trend = e.chart().line(f)
		}
	}
	if v.Doubt = f.doubtWithin(l.Limits[f.name]); v.Doubt != "" && isShown {
		if v.Doubt == Renamed {
			v.Advice = l.remedy(unfit{f.name, member{entry: e}, f.member, true})
		} else if v.Advice = l.view.advice(l.History, f, v.Doubt); l.Namespace != nil {
			v.Advice = withoutCommand(v.Advice)
		}
	}
	if f.hasRivals() && f.unknown == "" {
		v.Rivals = &Rivals{f.rivals.low, f.rivals.high}
	}
	if f.hasSampleTime && f.sampleUs != 0 {
		v.SampleTime = time.UnixMicro(int64(f.sampleUs)).UTC()
	}
	if f.end != e.end {
		v.Time, v.AgeSeconds = time.UnixMicro(int64(f.wallUs)).UTC(), new(l.age(f.wallUs))
	}
	return v
}
