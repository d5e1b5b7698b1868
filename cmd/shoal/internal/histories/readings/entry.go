package readings

import (
	"math"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

const (
	// maxValues bounds the fields of a topic. A marker counts as one.
	maxValues = 4096
	// Beyond fewValues, a map finds a name.
	fewValues = 16

	// About what these take, with their places in maps and lists, and without their texts.
	entryBytes, extrasBytes, raritiesBytes, valueBytes, nameBytes, placeBytes, headerBytes = 160, 96, 48, 48, 80, 48, 16
)

// entry is what an index knows of a topic. Messages may be added in any order, and more than once. Most entries of a large
// fleet have only this and their values, so each word counts.
type entry struct {
	// topic is TOPIC#DEVICE if hasDevice.
	topic string
	// These describe the last message. end is its offset plus 1, here and below.
	publisher   string
	end, wallUs uint64
	// identifiedEnd is the end of the first message that has had its identifiers.
	identifiedEnd uint64
	// shape is that of the last message, or 0: see payload.Reader.Shape.
	shape   uint64
	glanced payload.Identifiers // of the last message, if it has a shape
	values  []fieldValue
	extras  *extras // may be nil
	// textBytes is the size of the texts of its values.
	textBytes int32
	// isRepeated: it has had more than one message.
	isRepeated  bool
	hasDevice   bool
	isSparkplug bool
	// askedLevel is the lowest Query.GroupLevel with which somebody has asked for one of its fields, or 0: see expired.go.
	askedLevel uint8
}

// extras is what only some entries have.
type extras struct {
	places map[string]int // in entry.values, beyond fewValues
	chart  *chart
	// cutEnd is the end of the last message with a field that package payload never returns.
	cutEnd uint64
	// lostEnd is the end of the last message of which a field was left out for lack of room.
	lostEnd uint64
	life    payload.Life
	// node is the topic of a device's edge node, for Sparkplug B.
	node     string
	birthUs  uint64
	rarities *rarities // may be nil
}

// rarities is what few entries have.
type rarities struct {
	witnesses []*witness
	timelines *timelines     // nil without the key time
	births    *earlierBirths // may be nil
	company   *company       // may be nil
}

// fieldValue is the latest one of a field.
type fieldValue struct {
	name        *name
	text        *string // nil for ""
	number      float64
	end, wallUs uint64
	// newestMs is the highest payload.Reading.SentUs of the field, in milliseconds.
	newestMs uint48
	flags    flags
}

type flags uint16

const (
	hasChanged     flags = 1 << iota // a marker has had different texts
	isUnreadable                     // it is a payload.Unreadable
	isUntyped                        // it is a payload.Untyped
	isRepeat                         // see payload.Reading.IsRepeat
	isTimed                          // its message seems to have a time
	isOnTime                         // that time is within onTime of the arrival
	isBehind                         // that time is before newestMs
	wasFarAhead                      // newestMs was more than farAhead after its arrival
	cameIdentified                   // its message has a payload.Identifier
	hasSampleTime                    // the key time has found its time
	mayCount                         // it is a payload.MayCount
	namesDevice                      // it is a payload.NamesDevice
	hasBadTime                       // the key time has found what cannot be read
	isInFirstGroup                   // see company.go
)

func (v *fieldValue) kind() payload.Kind {
	switch {
	case v.flags.has(isUnreadable):
		return payload.Unreadable
	case v.flags.has(isUntyped):
		return payload.Untyped
	}
	return v.name.marker
}

func (v *fieldValue) identifies() payload.Identifier {
	switch {
	case v.flags.has(mayCount):
		return payload.MayCount
	case v.flags.has(namesDevice):
		return payload.NamesDevice
	}
	return 0
}

func (all flags) has(f flags) bool { return all&f != 0 }

func (all *flags) set(f flags, is bool) {
	if *all &^= f; is {
		*all |= f
	}
}

func (v *fieldValue) isIdentified() bool { return v.flags.has(cameIdentified) }

// uint48 fits into what would be padding.
type uint48 [3]uint16

func (n uint48) get() uint64 { return uint64(n[0]) | uint64(n[1])<<16 | uint64(n[2])<<32 }

func (n *uint48) set(to uint64) {
	to = min(to, 1<<48-1)
	*n = uint48{uint16(to), uint16(to >> 16), uint16(to >> 32)}
}

func (v *fieldValue) textOrEmpty() string {
	if v.text == nil {
		return ""
	}
	return *v.text
}

// name is that of a field, which many topics share.
type name struct {
	text string
	uses int32
	// marker is payload.Plain for the name of a value.
	marker payload.Kind
}

// names has the names of an index.
type names struct {
	byText map[string]*name
	bytes  int
}

func (all *names) use(text string, kind payload.Kind) *name {
	n := all.byText[text]
	if n == nil {
		if n = (&name{text: strings.Clone(text)}); kind.IsMarker() {
			n.marker = kind
		}
		all.byText[n.text], all.bytes = n, all.bytes+nameBytes+len(text)
	}
	n.uses++
	return n
}

func (all *names) release(n *name) {
	if n.uses--; n.uses == 0 {
		delete(all.byText, n.text)
		all.bytes -= nameBytes + len(n.text)
	}
}

// allocated is about what the runtime gives to a small object.
func allocated(bytes int) int { return (bytes + 15) &^ 15 }

func textBytes(text *string) int32 {
	if text == nil {
		return 0
	}
	return int32(headerBytes + allocated(len(*text)))
}

// bytes leaves out the names, the chart, and the witnesses of ids.
func (e *entry) bytes() int {
	n := entryBytes + allocated(len(e.topic)) + allocated(len(e.publisher)) + valueBytes*cap(e.values) + int(e.textBytes)
	if x := e.extras; x != nil {
		n += extrasBytes + len(x.node) + placeBytes*len(x.places)
		for _, b := range [...]*payload.Birth{x.life.Birth.Birth, x.life.Death.Birth} {
			if b != nil {
				n += b.Bytes
			}
		}
		if x.rarities != nil {
			n += raritiesBytes + x.rarities.timelines.bytes() + x.rarities.births.bytes() + x.rarities.company.bytes() + e.witnessBytes(payload.NamesDevice)
		}
	}
	return n
}

func (e *entry) witnessBytes(kind payload.Identifier) (n int) {
	for _, w := range e.witnesses() {
		if w.kind == kind {
			n += w.bytes()
		}
	}
	return n
}

func (e *entry) rare() *rarities {
	if e.more().rarities == nil {
		e.extras.rarities = new(rarities)
	}
	return e.extras.rarities
}

func (e *entry) witnesses() []*witness {
	if e.extras == nil || e.extras.rarities == nil {
		return nil
	}
	return e.extras.rarities.witnesses
}

// timelines may return nil.
func (e *entry) timelines() *timelines {
	if e.extras == nil || e.extras.rarities == nil {
		return nil
	}
	return e.extras.rarities.timelines
}

func (e *entry) more() *extras {
	if e.extras == nil {
		e.extras = new(extras)
	}
	return e.extras
}

func (e *entry) lostEnd() uint64 {
	if e.extras == nil {
		return 0
	}
	return e.extras.lostEnd
}

func (e *entry) noteLost(end uint64) {
	if end > e.lostEnd() {
		e.more().lostEnd = end
	}
}

// chart may return nil.
func (e *entry) chart() *chart {
	if e.extras == nil {
		return nil
	}
	return e.extras.chart
}

// find returns the place of a value, or -1. Most messages have their fields in one order, so it tries hint first.
func (e *entry) find(name string, hint int) int {
	if hint < len(e.values) && e.values[hint].name.text == name {
		return hint
	}
	if len(e.values) <= fewValues {
		return slices.IndexFunc(e.values, func(v fieldValue) bool { return v.name.text == name })
	}
	if i, ok := e.extras.places[name]; ok {
		return i
	}
	return -1
}

// knowsAllOf reports whether the entry has a later value of each field of a message, and wants no sample of it.
func (e *entry) knowsAllOf(at stamp, r *payload.Reader, data []byte, mayWatchIDs bool) bool {
	c := e.chart()
	if at.end >= e.end || e.shape == 0 || c != nil && c.wantsSample(at.wallUs) {
		return false
	}
	if all := e.timelines(); all != nil { // a sample may have any time up to its arrival
		isOlder := func(t timeline) bool { return t != nil && t.whole().newestUs <= at.wallUs }
		if c != nil && !c.endsAfter(at.wallUs) || slices.ContainsFunc(all.byPlace, isOlder) {
			return false
		}
	}
	return r.Shape(data) == e.shape && e.raisesNoDoubt(at, &r.Glance, mayWatchIDs)
}

// stamp is the place and time of a message.
type stamp struct{ end, wallUs uint64 }

// note takes what describes a message.
func (e *entry) note(at stamp, publisher string) {
	if e.isRepeated = e.isRepeated || e.end != 0 && e.end != at.end; at.end < e.end {
		return
	}
	if e.end, e.wallUs = at.end, at.wallUs; e.publisher != publisher {
		e.publisher = strings.Clone(publisher)
	}
}

// markerEnds keep a marker apart from a value with its name. No other name ends so.
var markerEnds = [...]string{payload.Position: ".[]", payload.Length: ".[][]", payload.Tag: ".[][][]", payload.Unit: ".[][][][]"}

// add takes the readings of a message. With mayChart, the chart may grow.
func (e *entry) add(all *names, at stamp, readings []payload.Reading, mayChart bool) {
	c, sample := e.chart(), -1
	if c != nil {
		sample = c.addSample(at.wallUs)
	}
	isIdentified := hasIdentifier(readings)
	for n, i := 0, -1; n < len(readings); n++ {
		r := &readings[n]
		if r.IsEarlier {
			continue
		}
		if i = e.placeOf(all, r, i+1, at.end); i < 0 {
			continue
		}
		v := &e.values[i]
		if r.Kind.IsMarker() {
			e.setMarker(v, r, at)
			continue
		}
		if e.noteOrder(v, r, at, at.end >= v.end); at.end < v.end && sample < 0 {
			continue
		}
		number, text := r.Value()
		if at.end >= v.end {
			e.set(v, r, at, number, text, isIdentified)
		}
		if sample >= 0 {
			c.set(i, sample, number, mayChart)
		}
	}
}

// placeOf finds or makes the place of a reading. It returns -1 if that is left out.
func (e *entry) placeOf(all *names, r *payload.Reading, hint int, end uint64) int {
	text := r.Name + markerEnds[r.Kind]
	if i := e.find(text, hint); i >= 0 {
		return i
	}
	return e.place(all, text, r.Kind, end)
}

func (e *entry) set(v *fieldValue, r *payload.Reading, at stamp, number float64, text string, isIdentified bool) {
	v.end, v.wallUs, v.number = at.end, at.wallUs, number
	v.flags.set(isUnreadable, r.Kind == payload.Unreadable)
	v.flags.set(isUntyped, r.Kind == payload.Untyped)
	v.flags.set(isRepeat, r.IsRepeat())
	v.flags.set(cameIdentified, isIdentified)
	v.flags.set(hasSampleTime, r.TimeUs() != 0)
	v.flags.set(hasBadTime, r.HasBadTime())
	v.flags.set(mayCount, r.Identifies == payload.MayCount)
	v.flags.set(namesDevice, r.Identifies == payload.NamesDevice)
	e.setText(v, text)
}

func (e *entry) setMarker(v *fieldValue, r *payload.Reading, at stamp) {
	number, text := r.Value()
	if v.end != 0 && text != v.textOrEmpty() {
		v.flags.set(hasChanged, true)
	}
	if at.end >= v.end {
		e.set(v, r, at, number, text, false)
	}
}

func (e *entry) setText(v *fieldValue, text string) {
	if text == v.textOrEmpty() {
		return
	}
	e.textBytes -= textBytes(v.text)
	if v.text = nil; text != "" {
		v.text = new(strings.Clone(text))
	}
	e.textBytes += textBytes(v.text)
}

// place returns where a new field of the message with this end is, or -1 if it is left out. Older fields make room.
func (e *entry) place(all *names, text string, kind payload.Kind, end uint64) int {
	if len(e.values) == maxValues && end > e.lostEnd() {
		ends := make([]uint64, maxValues)
		for i := range e.values {
			ends[i] = e.values[i].end
		}
		slices.Sort(ends)
		last, count := min(ends[maxValues/8], end-1), 0
		e.remove(all, func(v *fieldValue) bool {
			goes := v.end < last || v.end == last && count < maxValues/8
			if goes {
				e.noteLost(v.end)
				count++
			}
			return goes
		})
	}
	if len(e.values) == maxValues || end <= e.lostEnd() {
		e.noteLost(end)
		return -1
	}
	if n := len(e.values); n == cap(e.values) && n < fewValues { // append would double it
		e.values = append(make([]fieldValue, 0, n+1), e.values...)
	}
	e.values = append(e.values, fieldValue{name: all.use(text, kind)})
	if i := len(e.values) - 1; i == fewValues {
		e.mapPlaces()
	} else if i > fewValues {
		e.extras.places[e.values[i].name.text] = i
	}
	return len(e.values) - 1
}

func (e *entry) mapPlaces() {
	if len(e.values) <= fewValues {
		if e.extras != nil {
			e.extras.places = nil
		}
		return
	}
	e.more().places = make(map[string]int, len(e.values))
	for i := range e.values {
		e.extras.places[e.values[i].name.text] = i
	}
}

// remove deletes some values.
func (e *entry) remove(all *names, goes func(*fieldValue) bool) {
	c, times, kept := e.chart(), e.timelines(), 0
	for i := range e.values {
		if v := &e.values[i]; goes(v) {
			all.release(v.name)
			if e.setText(v, ""); times != nil {
				times.set(i, nil)
			}
			continue
		}
		e.setGroups(kept, e.groupsOf(i))
		e.values[kept] = e.values[i]
		c.move(i, kept)
		times.move(i, kept)
		kept++
	}
	if kept < len(e.values) {
		for i := kept; i < len(e.values); i++ {
			e.setGroups(i, 0)
		}
		e.values = slices.Clone(e.values[:kept])
		c.keep(kept)
		e.mapPlaces()
	}
}

// forgetBefore removes what has left the history, which now begins at the offset first. A number stays as a sign that
// the topic has such a field, or its limit would pass from then on. With the key time a text stays too, for the older samples behind it.
func (e *entry) forgetBefore(all *names, first uint64) {
	e.remove(all, func(v *fieldValue) bool {
		return v.end <= first && math.IsNaN(v.number) && (e.timelines() == nil || v.kind() != payload.Plain)
	})
	if x := e.extras; x != nil {
		e.forgetBirths(first)
		for _, event := range [...]*payload.Event{&x.life.Birth, &x.life.Death} {
			if event.End <= first {
				*event = payload.Event{}
			}
		}
	}
}

// lastEnd is the end of the last message that counts for the topic, which may be a death.
func (e *entry) lastEnd() uint64 {
	if e.extras == nil {
		return e.end
	}
	return max(e.end, e.extras.life.Death.End)
}
