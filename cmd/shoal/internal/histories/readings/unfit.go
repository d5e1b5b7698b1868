package readings

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// A threshold skips a row that lacks its field, because a plant has other topics than ovens. But the row cannot be checked if
// it seems to have the reading under another name: the filter names the reading, or the row has a similar field.

// maxSimilar bounds List.Similar.
const maxSimilar = 5

// isSimilar reports whether a name ends in another one, as data.temp and zone1/temp end in temp.
func isSimilar(name, to string) bool {
	rest, ok := strings.CutSuffix(name, to)
	return ok && to != "" && (strings.HasSuffix(rest, ".") || strings.HasSuffix(rest, "/"))
}

// namesReading reports whether the filter says that each of its topics has a field: it ends in that field, or in any name if
// the field is a bare value.
func (q *Query) namesReading(field string) bool {
	if field != "" {
		return q.Filter == field || strings.HasSuffix(q.Filter, "/"+field)
	}
	return q.Filter != "" && !strings.HasSuffix(q.Filter, "+") && !strings.HasSuffix(q.Filter, "#")
}

// unfit is a threshold that does not fit a row, although it should.
type unfit struct {
	field string
	// member is the topic that seems to have the reading. If hasOther, other is the name of that in the row.
	member
	other    string
	hasOther bool
}

// unfits returns those of a row, which has the fields with limits in found. It opens the entries of the row.
func (l *lister) unfits(group []member, found []string) (all []unfit) {
	for _, name := range l.limited {
		if slices.Contains(found, name) {
			continue
		}
		for _, m := range group {
			if l.view.entry != m.entry {
				l.view.open(m.entry)
			}
			if other := l.findSimilar(m.prefix, name, 0, -1); other != "" && !hasSimilar(found, name) && (len(all) == 0 || all[len(all)-1].field != name) {
				all = append(all, unfit{name, m, other, true})
			}
		}
	}
	if len(found)+len(all) > 0 {
		return all
	}
	if i := slices.IndexFunc(l.limited, l.namesReading); i >= 0 {
		l.view.open(group[0].entry)
		all = append(all, l.unfitOf(group[0], l.limited[i]))
	}
	return all
}

// unfitOf takes one of the numbers of the open entry for the reading, as an example in the remedy.
func (l *lister) unfitOf(m member, field string) unfit {
	u := unfit{field: field, member: m}
	for _, f := range l.view.all() {
		if !f.isHidden && !f.isRepeat && !math.IsNaN(f.number) && (!u.hasOther || payload.IsValue(f.name)) {
			u.other, u.hasOther = joinField(u.prefix, f.name), true
		}
	}
	return u
}

func hasSimilar(names []string, to string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return isSimilar(name, to) })
}

// findSimilar returns the first field without limits that is similar to a name, among those that the open entry has had after the
// message with the end after, and never beside the value at the place own. It notes all of them for List.Similar.
func (l *lister) findSimilar(prefix, to string, after uint64, own int) (first string) {
	facts := l.view.all()
	for i := range facts {
		f := &facts[i]
		if f.isHidden || f.isRepeat || f.end <= after || l.view.entry.cameTogether(own, f.place) {
			continue
		}
		name := joinField(prefix, f.name)
		if !isSimilar(name, to) || after > 0 && payload.PathOf(name) == payload.PathOf(to) { // the latter is the doubt Listed
			continue
		}
		if _, hasLimits := l.Limits[name]; !hasLimits {
			if l.similar = addSimilar(l.similar, name); first == "" {
				first = name
			}
		}
	}
	return first
}

func addSimilar(all []string, name string) []string {
	if len(all) == maxSimilar || slices.Contains(all, name) {
		return all
	}
	return append(all, name)
}

// suspectRenaming doubts a field with limits if the open entry has gone on with a similar one, as after a firmware update.
// Sparkplug B sends only changes, and announces a new name by a birth.
func (l *lister) suspectRenaming(f *fact, prefix, name string) {
	e := l.view.entry
	if f.lastEnd == 0 || f.lastEnd >= e.end || f.unknown != "" || e.isSparkplug {
		return
	}
	if other := l.findSimilar(prefix, name, f.lastEnd, f.place); other != "" && !hasSimilar(l.limitedIn(prefix), name) {
		f.suspect(Renamed, other)
	}
}

// otherNames are those under which a topic that has a field may also send its reading: they lie within the field, or end as it
// does. That is a weak sign, since cabinet.temp is not motor.temp. So their numbers count only if they are outside the limits.
type otherNames struct{ field, end string }

func otherNamesOf(field string) otherNames { return otherNames{field, endOf(field)} }

// endOf returns the last step of a name that says what is measured: temp for data.temp and for temp.value.
func endOf(name string) (end string) {
	begin := 0
	step := func(until int) {
		if text := strings.TrimPrefix(name[begin:until], "."); !payload.IsValue(text) {
			end = text
		}
		begin = until
	}
	for parent := range payload.Parents(name) {
		step(len(parent))
	}
	step(len(name))
	return end
}

// has is false for the same field of another item in a list.
func (o otherNames) has(name string) bool {
	isNear := payload.Encloses(o.field, name) || isSimilar(name, o.field) || o.end != "" && strings.Contains(name, o.end) && endOf(name) == o.end
	return isNear && payload.PathOf(name) != payload.PathOf(o.field)
}

// addRivalNames gives a field with limits the numbers as rivals that the open entry has had under other names in its place:
// in the window, or since the field's last message.
func (l *lister) addRivalNames(f *fact, prefix, name string) {
	e, b, numbers := l.view.entry, l.Limits[name], noExtent
	if f.unknown != "" || math.IsNaN(f.number) && !f.isAnswered || e.isSparkplug {
		return
	}
	if l.window != nil {
		numbers = l.window.underOtherNames(e, name, f.place, time.UnixMicro(int64(l.nowUs)))
	}
	if numbers == noExtent && f.end >= e.end {
		return
	}
	field, _ := cutField(prefix, name)
	names, example, facts := otherNamesOf(field), "", l.view.all()
	for i := range facts {
		x := &facts[i]
		if x.kind.IsMarker() || x.isRepeat || !names.has(x.name) {
			continue
		}
		other := joinField(prefix, x.name)
		if _, hasLimits := l.Limits[other]; hasLimits {
			if isSimilar(other, name) { // the row fits
				return
			}
			continue
		}
		if e.cameTogether(f.place, x.place) {
			continue
		}
		if x.end > max(f.end, f.lastEnd) && !x.isHidden {
			numbers = numbers.with(x.number)
		}
		if example == "" || b.excludes(l.view.stored(x).number) {
			example = other
		}
	}
	if numbers == noExtent {
		return
	}
	if f.rivals, f.rivalry = f.rivals.join(numbers), cmp.Or(f.rivalry, Renamed); b.excludesSome(numbers) {
		f.suspect(Renamed, example)
	}
}

// limitedIn returns the fields with limits that the open entry has.
func (l *lister) limitedIn(prefix string) (found []string) {
	for _, name := range l.limited {
		if field, ok := cutField(prefix, name); ok {
			if _, ok := l.view.field(field); ok {
				found = append(found, name)
			}
		}
	}
	return found
}

// addMissing adds a value that cannot be checked for each threshold that does not fit a row.
func (l *lister) addMissing(r *Row, group []member, isShown bool) {
	for _, u := range l.unfits(group, l.Limits.fieldsIn(r.Values)) {
		v := Value{Field: u.field, Text: Missing.text(), Unknown: Missing, Unchecked: true}
		if l.window != nil {
			v.Window = new(Window)
		}
		if isShown {
			v.Advice = l.remedy(u)
		}
		if l.GroupLevel > 0 {
			v.Topic, _ = u.entry.split()
			v.Time, v.AgeSeconds = r.Time, new(r.AgeSeconds)
		}
		r.Values = append(r.Values, v)
	}
}

// fieldsIn returns the fields with limits that a row has.
func (limits Limits) fieldsIn(values []Value) (found []string) {
	for i := range values {
		if _, hasLimits := limits[values[i].Field]; hasLimits && values[i].Unknown != Missing {
			found = append(found, values[i].Field)
		}
	}
	return found
}

// remedy names both ways to end an unfit threshold.
func (l *lister) remedy(u unfit) string {
	row := u.entry.topic
	if !u.entry.hasDevice && !u.entry.isSparkplug && l.view.index.reader.Keys.For(row).HasDevice() { // the topic's devices stay
		row += payload.DeviceSign + "-"
	}
	exclusion := "leave it out with --exclude " + value.VisibleShellWord(row)
	if !u.hasOther {
		return "it has no number; " + exclusion
	}
	describe := func(field string) string {
		if field == "" {
			return "a bare value"
		}
		return value.VisibleShellWord(field)
	}
	flag := func(name string, n *float64) string {
		if n == nil {
			return ""
		}
		if name += " "; u.other != "" {
			name += value.VisibleShellWord(u.other) + "="
		}
		return " " + name + strconv.FormatFloat(*n, 'g', -1, 64)
	}
	b := l.Limits[u.field]
	return "it has " + describe(u.other) + " in place of " + describe(u.field) + "; check that too with" + flag("--min", b.Min) + flag("--max", b.Max) + ", or " + exclusion
}
