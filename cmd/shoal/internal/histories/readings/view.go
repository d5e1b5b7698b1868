package readings

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// fact is what is known of a field.
type fact struct {
	name, text string
	// number is NaN if there is none.
	number      float64
	end, wallUs uint64
	kind        payload.Kind
	unknown     Unknown
	// isHidden: it is listed only if somebody asks for it.
	isHidden      bool
	isRepeat      bool // see payload.Reading.IsRepeat
	hasSampleTime bool
	// hasFirmDoubt: one of its doubts is none that a window answers. isAnswered: doubted fails a check only by its rivals.
	hasFirmDoubt, isAnswered bool
	// place is that of its value in the entry. The samples from sinceUs on are its own.
	place   int
	sinceUs uint64
	// sampleUs is 0 without the key time.
	sampleUs uint64
	// lastEnd is that of the last message with the field. It is above end if that had an older sample.
	lastEnd uint64
	// doubted always holds, and rivalry if one of rivals is outside the limits. member is for their advice.
	doubted, rivalry Doubt
	rivals           extent
	member           string
	// window is nil unless the query has one for this field.
	window *extremes
}

// isAfter reports whether f is the newer one.
func (f *fact) isAfter(other *fact) bool {
	return cmp.Or(cmp.Compare(f.sampleUs, other.sampleUs), cmp.Compare(f.end, other.end)) > 0
}

func (f *fact) isEmptyPayload() bool {
	return f.name == "" && f.kind == payload.Plain && f.text == "" && math.IsNaN(f.number)
}

// doubt takes the number away, unless there is a reason for that already.
func (f *fact) doubt(why Unknown) {
	if f.unknown == "" || f.unknown == Moved {
		f.unknown, f.number, f.text = why, math.NaN(), why.text()
	}
}

// suspect gives a doubt to a number.
func (f *fact) suspect(why Doubt, member string) {
	if !math.IsNaN(f.number) {
		f.doubted, f.member, f.hasFirmDoubt = why, member, f.hasFirmDoubt || !why.isAboutLast()
	}
}

// view says what the values of one entry mean now. It is used again for each entry.
type view struct {
	index *index
	// All messages with an end above frontier have been read.
	frontier uint64

	entry  *entry
	facts  []fact
	places map[string]int // in facts, beyond fewValues
	// hides is why a field that is not among the facts may exist, or "".
	hides Unknown
	// isOffline: a death of Sparkplug B is its last word.
	isOffline bool
	// isFilled: facts and hides are those of the entry.
	isFilled bool
	hasLists bool   // among the facts
	endedAt  uint64 // see payload.Life.Ended
}

// open turns to an entry. That costs little until a field is wanted.
func (v *view) open(e *entry) {
	v.entry, v.isFilled, v.isOffline, v.endedAt = e, false, false, 0
	if !e.isSparkplug {
		return
	}
	x := e.extras
	var node payload.Life
	if n := v.index.byTopic[x.node]; n != nil && n.extras != nil {
		node = n.extras.life
	}
	v.endedAt = x.life.Ended(node)
	v.isOffline = v.endedAt > max(e.end, v.frontier)
}

// isReading reports whether the topic may have a later message.
func (v *view) isReading() bool { return v.entry.end <= v.frontier && v.frontier > 0 && !v.isOffline }

func (v *view) isCut() bool {
	e := v.entry
	return e.lostEnd() > v.index.first || e.extras != nil && e.extras.cutEnd > v.index.first
}

func (v *view) find(name string) *fact {
	if len(v.facts) <= fewValues {
		if i := slices.IndexFunc(v.facts, func(f fact) bool { return f.name == name }); i >= 0 {
			return &v.facts[i]
		}
		return nil
	}
	for i := len(v.places); i < len(v.facts); i++ {
		v.places[v.facts[i].name] = i
	}
	if i, ok := v.places[name]; ok {
		return &v.facts[i]
	}
	return nil
}

// all returns the facts in the order in which the index has met them.
func (v *view) all() []fact {
	if v.isFilled {
		return v.facts
	}
	e := v.entry
	if v.facts, v.hides, v.isFilled, v.hasLists = v.facts[:0], "", true, false; len(v.places) > 0 || v.places == nil {
		v.places = map[string]int{}
	}
	for i := range e.values {
		if x := &e.values[i]; !e.isSparkplug || !payload.IsAlias(x.name.text) {
			v.facts = append(v.facts, factOf(x, i))
		}
	}
	if e.isSparkplug {
		v.applyBirth()
	}
	isMixed, hasMarkers, hasUnits, times, unreadableEnd := false, false, false, e.timelines(), uint64(0)
	if e.hasDevice {
		unreadableEnd = v.index.unreadableEnd(e)
	}
	for i := range v.facts {
		f := &v.facts[i]
		if isMixed = isMixed || f.end != v.facts[0].end || times != nil; f.end <= v.frontier {
			f.unknown = ""
			f.doubt(StillReading)
		}
		if f.end <= v.index.first {
			f.isHidden = true
			f.doubt(Expired)
		}
		if times != nil {
			v.applyTimeline(f, times)
		}
		if f.end < unreadableEnd {
			f.doubt(Unreadable)
		}
		if v.applyDoubts(f, &e.values[f.place]); f.kind == payload.Unreadable {
			v.hides = Unreadable
		}
		hasUnits = hasUnits || f.kind == payload.Unit
		v.hasLists = v.hasLists || f.kind == payload.Length || f.kind == payload.Position
		hasMarkers = hasMarkers || f.kind == payload.Length || f.kind == payload.Tag
	}
	if isMixed {
		v.markReplaced()
	}
	if isMixed && v.hasLists {
		v.markListed()
	}
	if hasMarkers {
		v.markMoved()
	}
	if hasUnits {
		v.markUnits()
	}
	switch {
	case v.frontier > 0:
		v.hides = StillReading
	case v.isCut():
		v.hides = LeftOut
	}
	return v.facts
}

func factOf(x *fieldValue, place int) fact {
	kind := x.kind()
	return fact{name: x.name.text, text: x.textOrEmpty(), number: x.number, end: x.end, lastEnd: x.end, wallUs: x.wallUs, kind: kind, isHidden: kind.IsMarker(), place: place,
		isRepeat: x.flags.has(isRepeat), hasSampleTime: x.flags.has(hasSampleTime), rivals: noExtent}
}

// markReplaced finds the fields that a later message has overwritten by another shape, as in {"motor": null}. A text or an
// unreadable payload encloses all fields.
func (v *view) markReplaced() {
	for i := range v.facts {
		child := &v.facts[i]
		if child.kind.IsMarker() {
			continue
		}
		for name := range payload.Parents(child.name) {
			switch parent := v.find(name); {
			case parent == nil || parent.end == child.end:
			case parent.end > child.end && parent.kind == payload.Unreadable:
				child.doubt(Unreadable)
			case parent.isEmptyPayload() && parent.isAfter(child):
				child.doubt(Empty)
				parent.isHidden = true
			case parent.kind != payload.Unreadable && parent.isAfter(child):
				child.doubt(Replaced)
			default:
				if parent.kind != payload.Unreadable && parent.lastEnd > child.end {
					child.suspect(Clock, "")
				}
				parent.doubt(Replaced)
				parent.isHidden = true
			}
		}
	}
}

// markMoved finds the fields whose names have meant different things: the items of a list whose length changes, and the
// value of a payload whose tag changes. Otherwise that value needs no second name.
func (v *view) markMoved() {
	marker := func(name string, kind payload.Kind) (exists, varies bool) {
		m := v.find(name + markerEnds[kind])
		return m != nil, m != nil && v.entry.values[m.place].flags.has(hasChanged)
	}
	hasTag, hasTags := marker("", payload.Tag)
	for i := range v.facts {
		f := &v.facts[i]
		if f.kind.IsMarker() {
			continue
		}
		outermost := f.name[:strings.IndexAny(f.name+".", ".[")]
		isMoved := hasTags && payload.IsValue(outermost)
		f.isHidden = f.isHidden || hasTag && !hasTags && strings.HasPrefix(f.name, "[") && f.end == v.find(markerEnds[payload.Tag]).end
		for parent := range payload.Parents(f.name) {
			if _, varies := marker(parent, payload.Length); varies && beginsWithPosition(f.name[len(parent):]) {
				isMoved = true
			}
		}
		if isMoved && f.unknown == "" {
			f.unknown, f.place = Moved, math.MaxInt
		}
	}
}

// applyBirth adds the values that have come with an alias.
func (v *view) applyBirth() {
	e, life := v.entry, v.entry.extras.life
	// A birth declares the messages that follow it, until it ends.
	birthFor := func(end uint64) *payload.Birth {
		if end < life.Birth.End || life.Birth.End <= v.frontier || life.Birth.End < v.endedAt && v.endedAt < end {
			return nil
		}
		return life.Birth.Birth
	}
	resolve := func(f *fact) {
		r := birthFor(f.end).Resolve(payload.Stored(f.name, f.kind, f.text))
		if f.name = r.Name; r.Kind != f.kind {
			f.kind = r.Kind
			f.number, f.text = r.Value()
		}
		if f.kind == payload.Untyped {
			f.doubt(v.lacksBirth())
		}
	}
	for i := range v.facts {
		resolve(&v.facts[i])
	}
	unnamedEnd := uint64(0)
	for i := range e.values {
		if x := &e.values[i]; !payload.IsAlias(x.name.text) || x.end < life.Birth.End || x.end <= v.index.first {
			continue
		}
		f := factOf(&e.values[i], i)
		if resolve(&f); payload.IsAlias(f.name) {
			unnamedEnd, v.hides = max(unnamedEnd, f.end), NoBirth
		}
		f.sinceUs = e.extras.birthUs
		if named := v.find(f.name); named == nil {
			v.facts = append(v.facts, f)
		} else if named.end < f.end {
			*named = f
		}
	}
	for i := range v.facts {
		switch f := &v.facts[i]; {
		case f.end < life.Birth.End || f.end < v.endedAt && v.endedAt < e.end:
			f.doubt(Replaced)
		case f.end < unnamedEnd && !payload.IsAlias(f.name): // any alias may be this field
			f.doubt(v.lacksBirth())
		}
	}
}

func (v *view) lacksBirth() Unknown {
	if v.frontier > 0 && v.entry.extras.life.Birth.End <= v.frontier {
		return StillReading
	}
	return NoBirth
}

// field returns a field that somebody has asked for. It returns false if the topic has never had it, for all that is known.
func (v *view) field(name string) (fact, bool) {
	facts := v.all()
	own := v.find(name)
	if f, ok := v.byPosition(name); ok && (own == nil || own.end < f.end) {
		return f, true
	}
	if own != nil && !own.kind.IsMarker() {
		return *own, true
	}
	missing := fact{name: name, place: math.MaxInt, end: v.entry.end, wallUs: v.entry.wallUs}
	if missing.doubt(v.hides); v.hides != "" {
		return missing, true
	}
	if v.hasLists && v.isBeyondPositions(name) {
		missing.doubt(LeftOut)
		return missing, true
	}
	for x, item := range v.listed {
		if x.name() == name && item.unknown != Expired {
			missing.number, missing.text, missing.doubted, missing.member = math.NaN(), "(in a list)", Listed, item.name
			return missing, true
		}
	}
	missing.doubt(Replaced)
	return missing, name != "" && slices.ContainsFunc(facts, func(f fact) bool {
		return f.name != "" && payload.Encloses(f.name, name) || payload.Encloses(name, f.name)
	})
}

// isBeyondPositions reports whether a field may be in an item of a long batch that has not been read by its position.
func (v *view) isBeyondPositions(name string) bool {
	for parent := range payload.Parents(name) {
		rest := strings.TrimPrefix(name[len(parent):], ".")
		if i, _ := strconv.Atoi(rest[:countDigits(rest)]); i >= payload.MaxPositions && beginsWithPosition(rest) {
			if m := v.find(parent + markerEnds[payload.Length]); m != nil {
				stored := &v.entry.values[m.place]
				length, _ := strconv.Atoi(stored.textOrEmpty())
				return i < length || stored.flags.has(hasChanged)
			}
		}
	}
	return false
}

// byPosition returns a field such as values.0.v, if the item at that position has a key.
func (v *view) byPosition(name string) (f fact, ok bool) {
	if !v.hasLists {
		return f, false
	}
	var last *fact // the innermost position
	keyed, done, hasMoved := "", 0, false
	for parent := range payload.Parents(name) {
		if parent == "" || !isDigit(parent[len(parent)-1]) {
			continue
		}
		position := keyed + parent[done:]
		if p := v.find(position + markerEnds[payload.Position]); p != nil {
			list := position[:max(strings.LastIndexByte(position, '.'), 0)]
			stored := &v.entry.values[p.place]
			keyed, done, last, hasMoved = payload.ItemName(list, stored.textOrEmpty()), len(parent), p, hasMoved || stored.flags.has(hasChanged)
		}
	}
	if last == nil {
		return f, false
	}
	switch item := v.find(keyed + name[done:]); {
	case item != nil:
		f = *item
	case payload.NamesItems(strings.TrimPrefix(name[done:], ".")):
		f = *last
	case hasMoved:
		f = fact{number: math.NaN(), end: last.end, wallUs: last.wallUs, place: math.MaxInt}
	default:
		return f, false
	}
	switch f.name, f.isHidden = name, false; {
	case last.unknown == StillReading:
		f.doubt(StillReading)
	case f.end > last.end || hasMoved && (f.end < last.end || math.IsNaN(f.number)): // the value is not from this position
		f.doubt(Moved)
	case hasMoved:
		f.unknown, f.place = Moved, math.MaxInt
	}
	return f, true
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// beginsWithPosition gets the rest of a name behind that of a list.
func beginsWithPosition(rest string) bool {
	rest = strings.TrimPrefix(rest, ".")
	n := countDigits(rest)
	return n > 0 && (n == len(rest) || rest[n] == '.' || rest[n] == '[')
}
