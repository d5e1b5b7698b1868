package readings

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// maxGroupLevel bounds Query.GroupLevel.
const maxGroupLevel = 32

// ParseGroupLevel reads Query.GroupLevel.
func ParseGroupLevel(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > maxGroupLevel {
		return 0, fmt.Errorf("want the number of topic levels that name a machine, from 1 to %d, such as 2 for plant/oven-1/temp", maxGroupLevel)
	}
	return n, nil
}

// cutLevels returns the first n levels of a topic or filter, and the others. With 0 it does not cut.
func cutLevels(name string, n int) (first, rest string) {
	for i := range len(name) {
		if name[i] == '/' {
			if n--; n == 0 {
				return name[:i], name[i+1:]
			}
		}
	}
	return name, ""
}

// withRowsAsFilters returns a query in which the name of a row stands for all topics of that row.
func (q Query) withRowsAsFilters() Query {
	isWholeRow := func(filter string) bool {
		return strings.Count(filter, "/") == q.GroupLevel-1 && !strings.HasSuffix(filter, "#")
	}
	isName := func(filter string) bool { return filter != "" && isWholeRow(filter) && !strings.Contains(filter, "+") }
	if isName(q.Filter) {
		q.Filter += "/#"
	}
	q.Exclude = slices.Clone(q.Exclude)
	for i, text := range q.Exclude {
		if x, hasDevice := parseExclusion(text); hasDevice && isWholeRow(x.filter) {
			q.Exclude[i] = x.filter + "/#" + text[len(x.filter):]
		} else if !hasDevice && isName(text) {
			q.Exclude[i] += "/#"
		}
	}
	return q
}

// mayShareRows reports whether topics of two lists of filters can be in one row.
func mayShareRows(a, b []string, level int) bool {
	return level > 0 && slices.ContainsFunc(a, func(x string) bool {
		x, _ = cutLevels(x, level)
		return slices.ContainsFunc(b, func(y string) bool {
			y, _ = cutLevels(y, level)
			return definition.Intersects(x, y)
		})
	})
}

// levelEscapes are those of a member's name, so that the levels of a topic are one step of a field's name.
var levelEscapes = strings.NewReplacer(`.`, `\.`, `[`, `\[`, `]`, `\]`, `\`, `\\`)

// member is a topic of a row. Its prefix begins the names of its fields.
type member struct {
	row, prefix string
	entry       *entry
}

// memberOf leaves Sparkplug B alone, which has a row for each device anyway.
func memberOf(e *entry, level int) member {
	if e.isSparkplug {
		return member{row: e.topic, entry: e}
	}
	name, device := e.split()
	row, rest := cutLevels(name, level)
	return member{payload.RowName(row, device), levelEscapes.Replace(rest), e}
}

// joinField returns the name that a topic's field has in its row.
func joinField(prefix, field string) string {
	if prefix == "" || field == "" || field[0] == '[' {
		return prefix + field
	}
	return prefix + "." + field
}

// cutField is the reverse of joinField.
func cutField(prefix, name string) (field string, ok bool) {
	field, ok = strings.CutPrefix(name, prefix)
	if !ok || prefix == "" || field == "" || field[0] == '[' {
		return field, ok
	}
	return field[1:], field[0] == '.' && len(field) > 1
}

// selectGroups is selectTopics for a query that needs whole rows to mark them. It returns the members of each row.
func (l *lister) selectGroups(a *Answer) [][]member {
	entries, best := l.view.index.byRow(l.GroupLevel), bestRows[[]member]{order: l.Order, limit: l.Limit}
	isAfterCursor := func(row string) bool { return l.After == "" || compareTopics(row, l.After) > 0 }
	if l.NoCount {
		entries = entries[sort.Search(len(entries), func(i int) bool { return isAfterCursor(memberOf(entries[i], l.GroupLevel).row) }):]
	}
	marked := l.asked[len(l.Fields):]
	for group := range l.groups(entries) {
		if !slices.ContainsFunc(group, func(m member) bool { return !l.view.index.hasExpired(m.entry) }) {
			continue
		}
		r := l.groupRow(group, marked, false)
		for _, name := range l.Limits.fieldsIn(r.Values) {
			i, _ := slices.BinarySearch(l.limited, name)
			l.isFound[i] = true
		}
		if m := l.marksOfRow(&r); a.count(m, l.Only, isAfterCursor(group[0].row)) {
			best.offer(l.keyOfRow(&r), group)
		}
		if l.isDone(&a.List) {
			break
		}
	}
	return best.first()
}

// groups yields the selected members of each row. It gets a result of byRow.
func (l *lister) groups(entries []*entry) iter.Seq[[]member] {
	return func(yield func([]member) bool) {
		var group []member
		for _, e := range entries {
			m := memberOf(e, l.GroupLevel)
			if !l.selects(e, m.row) {
				continue
			}
			if l.noteDisagreement(e); len(group) > 0 && group[0].row != m.row {
				if !yield(group) {
					return
				}
				group = nil
			}
			group = append(group, m)
		}
		if len(group) > 0 {
			yield(group)
		}
	}
}

// byRow returns the entries in the order of their rows. It keeps the result for the next page, until a topic comes or goes.
// The entries must be sorted.
func (x *index) byRow(level int) []*entry {
	if level == 0 {
		return x.entries
	}
	if x.grouped == nil || x.groupedLevel != level {
		all := make([]member, len(x.entries))
		for i, e := range x.entries {
			all[i] = memberOf(e, level)
		}
		// Members are mostly neighbours already, but press-01 and press-1 interleave.
		slices.SortStableFunc(all, func(a, b member) int { return compareTopics(a.row, b.row) })
		x.grouped, x.groupedLevel = make([]*entry, len(all)), level
		for i, m := range all {
			x.grouped[i] = m.entry
		}
	}
	return x.grouped
}

// groupRow makes one row of several topics. It is as old as the newest of them. Unless isShown, it serves only to mark
// and to sort, and has only the fields that are asked for.
func (l *lister) groupRow(group []member, asked []string, isShown bool) Row {
	l.view.open(slices.MaxFunc(group, func(a, b member) int { return cmp.Compare(a.entry.end, b.entry.end) }).entry)
	r := l.head()
	r.Topic, r.Device = cutDevice(group[0].row)
	values := valueSet{limits: l.Limits}
	for _, m := range group {
		l.view.open(m.entry)
		withAll := isShown && len(l.Fields) == 0
		if withAll && len(values.list) >= maxValues {
			withAll, r.Cut = false, true
		}
		r.Cut = r.Cut || l.view.isCut()
		for _, v := range l.values(m.prefix, asked, withAll, isShown) {
			if l.GroupLevel > 0 {
				v.Topic, _ = m.entry.split()
				v.TopicField, _ = cutField(m.prefix, v.Field)
				if v.AgeSeconds == nil {
					v.Time, v.AgeSeconds = time.UnixMicro(int64(m.entry.wallUs)).UTC(), new(l.age(m.entry.wallUs))
				}
			}
			values.put(v)
		}
	}
	for _, name := range asked {
		if values.find(name) < 0 {
			if why := l.whyTopicsMayLack(r.Topic); why != "" {
				f := fact{name: name, end: l.view.entry.end, place: math.MaxInt}
				f.doubt(why)
				values.put(l.value(&f, false))
			}
		}
	}
	r.Values = append(r.Values, values.list...)
	l.addMissing(&r, group, isShown)
	l.markTooOld(&r, time.UnixMicro(int64(l.nowUs)))
	return r
}

// whyTopicsMayLack returns why a row may have topics that the index does not know, or "".
func (l *lister) whyTopicsMayLack(row string) Unknown {
	switch losses := l.view.index.losses; {
	case l.GroupLevel == 0:
	case l.view.frontier > 0:
		return StillReading
	case len(losses) > 0 && losses.touch(row+"/#"):
		return LeftOut
	}
	return ""
}

// markTooOld applies MaxAge. A stale row needs no second mark. As for those, a time that is far ahead is not fresh.
func (q *Query) markTooOld(r *Row, now time.Time) {
	if q.MaxAge == 0 || r.Stale {
		return
	}
	for i := range r.Values {
		v := &r.Values[i]
		isChecked := v.Number != nil || v.Window != nil && !v.Unchecked // the items of a list have no one number
		if _, hasLimits := q.Limits[v.Field]; hasLimits && isChecked && now.Sub(cmp.Or(v.SampleTime, v.Time, r.Time)).Abs() > q.MaxAge {
			v.TooOld, v.Unchecked = true, true
		}
	}
}

// valueSet has one value for each field of a row.
type valueSet struct {
	limits Limits
	list   []Value
	places map[string]int // beyond fewValues
}

func (s *valueSet) find(field string) int {
	if len(s.list) <= fewValues {
		return slices.IndexFunc(s.list, func(v Value) bool { return v.Field == field })
	}
	if s.places == nil {
		s.places = map[string]int{}
	}
	for i := len(s.places); i < len(s.list); i++ {
		s.places[s.list[i].Field] = i
	}
	if i, ok := s.places[field]; ok {
		return i
	}
	return -1
}

// put adds a value. The topic oven with {"temp": 95} and the topic oven/temp have the same name, and neither may hide the other.
func (s *valueSet) put(v Value) {
	i := s.find(v.Field)
	if i < 0 {
		s.list = append(s.list, v)
		return
	}
	kept := &s.list[i]
	if v.Unknown == Missing || v.Unknown == Expired && kept.Unknown != Missing { // the field is in another topic
		return
	}
	if kept.Unknown == Missing || kept.Unknown == Expired {
		*kept = v
		return
	}
	numbers, window := kept.numbers().join(v.numbers()), kept.Window.join(v.Window, s.limits[v.Field])
	if !kept.Outside && (v.Outside || v.Number == nil) {
		*kept = v
	}
	if kept.Window = window; numbers == noExtent {
		_, kept.Unchecked = s.limits[v.Field]
		return
	}
	// Prometheus has the thresholds in its rules, so it needs all numbers to find one that is outside.
	kept.Rivals, kept.Trend = &Rivals{numbers.low, numbers.high}, nil
	if _, kept.Unchecked = s.limits[v.Field]; kept.Number != nil || kept.Unknown == "" {
		kept.Unknown = Ambiguous
	}
	if kept.Number != nil && !kept.Outside {
		kept.Number, kept.Text = nil, Ambiguous.text()
	}
}

// numbers returns those of a value to which a threshold applies. Only put gives rivals to a value that is unknown.
func (v *Value) numbers() extent {
	switch {
	case v.Unknown != "" && v.Rivals != nil:
		return extent{low: v.Rivals.Min, high: v.Rivals.Max}
	case v.Unknown == "" && v.Number != nil:
		return extent{low: *v.Number, high: *v.Number}
	}
	return noExtent
}

// joinRows joins neighbours with the same name, which different histories have.
func joinRows(rows []Row, limits Limits) []Row {
	joined := rows[:0]
	for _, r := range rows {
		if len(joined) == 0 || joined[len(joined)-1].Name() != r.Name() {
			joined = append(joined, r)
			continue
		}
		other := &joined[len(joined)-1]
		values, isCut := valueSet{limits: limits, list: other.Values}, r.Cut || other.Cut
		for _, v := range r.Values {
			values.put(v)
		}
		if r.Time.After(other.Time) {
			*other = r
		}
		found := limits.fieldsIn(values.list)
		other.Values = slices.DeleteFunc(values.list, func(v Value) bool { return v.Unknown == Missing && hasSimilar(found, v.Field) })
		other.Cut = isCut
	}
	return joined
}
