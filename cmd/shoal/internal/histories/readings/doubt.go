package readings

import (
	"math"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// Doubt is why a number may not be the present value of one sensor. Unlike Unknown, it leaves the number as it is.
type Doubt string

const (
	// Devices means that several devices seem to share the topic.
	Devices Doubt = "devices"
	// OutOfOrder means that an earlier message has a newer time.
	OutOfOrder Doubt = "order"
	// Units means that records of SenML with this name have different units.
	Units Doubt = "units"
	// Clock means that a sample that is outside the limits, or no number, has come after the newest one.
	Clock Doubt = "clock"
	// Listed means that the field has come last in the items of a list that is no batch.
	Listed Doubt = "list"
	// BadTime means that the key time has found what cannot be read.
	BadTime Doubt = "time"
	// Renamed means that the field has limits, and other messages have a similar field in its place.
	Renamed Doubt = "renamed"
)

// isAboutLast reports whether a doubt asks only which of several numbers is the last one. A window answers those.
func (d Doubt) isAboutLast() bool { return d == Devices || d == OutOfOrder || d == Listed }

// A clock counts as set right if it was more than farAhead, and is now within onTime of the arrival.
const farAhead, onTime = time.Minute, 10 * time.Second

// isOutOfOrder reports whether another reading of the field has had a newer time.
func (v *fieldValue) isOutOfOrder() bool {
	isSetRight := v.flags.has(wasFarAhead) && v.flags.has(isOnTime)
	return v.flags.has(isBehind) && !isSetRight
}

// noteOrder takes the place of a reading among the others of its field. It is called before the value is set.
func (e *entry) noteOrder(v *fieldValue, r *payload.Reading, at stamp, isLatest bool) {
	switch isIdentifier := v.identifies() != 0; {
	case r.Identifies != 0 && isIdentifier:
		e.identifiedEnd = min(e.identifiedEnd, at.end)
	case r.Identifies != 0 && isLatest:
		e.identifiedEnd, v.newestMs = at.end, uint48{}
		v.flags.set(isTimed|isOnTime|isBehind|wasFarAhead, false)
	case r.Identifies == 0 && (isLatest || !isIdentifier):
		v.noteTime(r.SentUs(), at.wallUs, isLatest)
	}
}

// noteTime finds out whether the latest value of a field has its newest time. sentUs is 0 for none.
func (v *fieldValue) noteTime(sentUs, arrivalUs uint64, isLatest bool) {
	ms, newestMs, lead := sentUs/1000, v.newestMs.get(), time.Duration(sentUs-arrivalUs)*time.Microsecond
	if isLatest {
		v.flags.set(isTimed, ms != 0)
		v.flags.set(isOnTime, lead.Abs() <= onTime)
		v.flags.set(isBehind, ms != 0 && ms < newestMs)
	} else if ms > newestMs {
		v.flags.set(isBehind, v.flags.has(isTimed))
	}
	if ms > newestMs || ms == newestMs && lead > farAhead {
		v.newestMs.set(ms)
		v.flags.set(wasFarAhead, lead > farAhead)
	}
}

// raisesNoDoubt reports whether an older message with the shape of the last one changes no doubt. g is its glance.
func (e *entry) raisesNoDoubt(at stamp, g *payload.Glance, mayWatchIDs bool) bool {
	var has, varies [payload.NamesDevice + 1]bool
	newestMs := uint64(math.MaxUint64)
	for i := range e.values {
		v := &e.values[i]
		if has[v.identifies()] = true; v.flags.has(isTimed) && e.timelines() != nil { // a glance may not see the key's time
			return false
		} else if v.end == e.end && v.flags.has(isTimed) {
			newestMs = min(newestMs, v.newestMs.get())
		}
	}
	if e.timelines() != nil {
		newestMs = at.wallUs / 1000
	}
	for _, w := range e.witnesses() {
		if varies[w.kind] = true; !w.isPast(at.end) {
			return false
		}
	}
	isAnonymous := !has[payload.NamesDevice] && !has[payload.MayCount]
	return (isAnonymous || g.Devices == e.glanced.Devices || varies[payload.NamesDevice]) &&
		(isAnonymous || g.IDs == e.glanced.IDs || varies[payload.MayCount] || has[payload.MayCount] && !mayWatchIDs) &&
		(at.wallUs/1000+uint64(payload.MaxLead.Milliseconds()) <= newestMs || g.SentUs(at.wallUs)/1000 <= newestMs)
}

// applyDoubts marks a number for which the history lacks a key.
func (v *view) applyDoubts(f *fact, x *fieldValue) {
	if math.IsNaN(f.number) || x.identifies() != 0 {
		return
	}
	if x.flags.has(hasBadTime) {
		f.suspect(BadTime, f.member)
	} else if x.isOutOfOrder() {
		f.doubted = OutOfOrder
	}
	for _, w := range v.entry.witnesses() {
		if !x.isIdentified() {
			break
		}
		switch areSeveral, rivals := w.judge(f, v.entry, v.index.first); {
		case areSeveral:
			f.doubted, f.member = Devices, w.member
			return
		case rivals != noExtent:
			f.rivals, f.rivalry, f.member = f.rivals.join(rivals), Devices, w.member
		}
	}
}

// itemField is the name of a field in an item, without the position or key: data and temp for data.0.temp.
type itemField struct{ list, member string }

// name is what the field is called if the list is a batch.
func (x itemField) name() string {
	if x.list == "" {
		return x.member
	}
	return x.list + "." + x.member
}

// listed yields the facts that lie in items, once for each list that encloses them.
func (v *view) listed(yield func(itemField, *fact) bool) {
	for i := 0; i < len(v.facts) && v.hasLists; i++ {
		f, list := &v.facts[i], ""
		for item := range payload.Parents(f.name) {
			step, rest := item[len(list):], f.name[len(item):]
			isItem := strings.HasPrefix(step, "[") || beginsWithPosition(step)
			if isItem && rest[0] == '.' && !f.kind.IsMarker() && !yield(itemField{list, rest[1:]}, f) {
				return
			}
			list = item
		}
	}
}

// markListed doubts a field that a list has brought since without being a batch, as temp after [{"temp":95},{"temp":60}].
func (v *view) markListed() {
	for x, item := range v.listed {
		f := v.find(x.name())
		if f == nil || item.unknown == Expired {
			continue
		}
		if v.mayReplace(item, f) {
			f.suspect(Listed, item.name)
		}
	}
}

// mayReplace reports whether the field of an item may be newer than the field with its name outside the list.
func (v *view) mayReplace(item, f *fact) bool {
	own, other := v.stored(f), v.stored(item)
	hasNewerTime := own.flags.has(isTimed) && other.flags.has(isTimed) && other.newestMs.get() > own.newestMs.get()
	return item.lastEnd > f.lastEnd || item.isAfter(f) || hasNewerTime
}

// stored returns the value behind a fact, or an empty one if that is not its own.
func (v *view) stored(f *fact) *fieldValue {
	if f.place >= len(v.entry.values) {
		return new(fieldValue)
	}
	return &v.entry.values[f.place]
}

// markUnits doubts the value of a record of SenML whose unit changes. Otherwise that value needs no second name.
func (v *view) markUnits() {
	for i := range v.facts {
		marker := &v.facts[i]
		if marker.kind != payload.Unit {
			continue
		}
		item, stored := strings.TrimSuffix(marker.name, markerEnds[payload.Unit]), &v.entry.values[marker.place]
		withUnit := payload.NameWithUnit(item, stored.textOrEmpty())
		if !stored.flags.has(hasChanged) {
			if f := v.find(withUnit); f != nil {
				f.isHidden = true
			}
		} else if f := v.find(item + ".v"); f != nil && !math.IsNaN(f.number) {
			f.suspect(Units, withUnit)
		}
	}
}
