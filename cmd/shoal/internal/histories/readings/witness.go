package readings

import (
	"cmp"
	"hash/maphash"
	"iter"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

const (
	// maxWitnesses bounds the members of a topic that are watched, and maxSightings the values of each. A counter that
	// wraps after more messages than that raises no doubt.
	maxWitnesses, maxSightings = 4, 64
	// maxRivals bounds the values of a member for which the last numbers are kept.
	maxRivals = 8
	// A device is forgotten when its topic has gone on without it for forgetTime. If it has only one successor, it
	// counts as replaced after replaceTime.
	forgetTime, replaceTime = 24 * time.Hour, 10 * time.Minute

	witnessBytes, sightingBytes, lastNumberBytes = 128, 64, 16
)

// witness watches a member that may name a device, from when it has had a second value.
type witness struct {
	member string
	kind   payload.Identifier
	// sightings has the latest values, the newest first.
	sightings []sighting
	// fields numbers the fields that have come with it.
	fields     map[string]int
	fieldBytes int
}

// sighting is one value of a witness.
type sighting struct {
	hash, firstEnd, lastEnd, wallUs uint64
	// fields has a bit for each of witness.fields. The last bit is for all further ones.
	fields uint64
	// numbers has the places of witness.fields. Only the first sightings have any: see witness.rivals.
	numbers []lastNumber
}

type lastNumber struct {
	number float64
	end    uint64
}

func bitOf(field int) uint64 { return 1 << min(field, 63) }

var identitySeed = maphash.MakeSeed()

func identityOf(number float64, text string) uint64 {
	if text != "" {
		return maphash.String(identitySeed, text)
	}
	return math.Float64bits(number)
}

func (w *witness) bytes() int {
	n := witnessBytes + w.fieldBytes + sightingBytes*cap(w.sightings)
	for _, s := range w.sightings[:min(w.rivals(), len(w.sightings))] {
		n += lastNumberBytes * cap(s.numbers)
	}
	return n
}

// rivals is how many sightings keep their numbers.
func (w *witness) rivals() int {
	switch {
	case w.kind != payload.NamesDevice:
		return 0
	case payload.IsVague(w.member):
		return maxRivals
	}
	return 2
}

// mayBeState reports whether the member is vague, and something else names the device.
func (w *witness) mayBeState(e *entry) bool {
	return w.rivals() == maxRivals && (e.hasDevice || slices.ContainsFunc(e.values, func(v fieldValue) bool {
		return v.identifies() == payload.NamesDevice && !payload.IsVague(v.name.text)
	}))
}

// isPast reports whether a message is too old to matter.
func (w *witness) isPast(end uint64) bool {
	return len(w.sightings) == maxSightings && end < w.sightings[maxSightings-1].lastEnd
}

// sight returns the place of a value that a message has, or -1.
func (w *witness) sight(hash uint64, at stamp) int {
	if w.isPast(at.end) {
		return -1
	}
	s := sighting{hash: hash, firstEnd: at.end}
	if i := slices.IndexFunc(w.sightings, func(s sighting) bool { return s.hash == hash }); i >= 0 {
		s = w.sightings[i]
		w.sightings = slices.Delete(w.sightings, i, i+1)
	}
	if s.firstEnd = min(s.firstEnd, at.end); at.end >= s.lastEnd {
		s.lastEnd, s.wallUs = at.end, at.wallUs
	}
	w.sightings = w.sightings[:min(len(w.sightings), maxSightings-1)]
	i, _ := slices.BinarySearchFunc(w.sightings, s.lastEnd, func(s sighting, end uint64) int { return cmp.Compare(end, s.lastEnd) })
	if w.sightings = slices.Insert(w.sightings, i, s); len(w.sightings) > w.rivals() {
		w.sightings[w.rivals()].numbers = nil
	}
	return i
}

// note adds a number that has come with a sighting.
func (w *witness) note(place int, field string, n lastNumber) {
	if place < 0 || math.IsNaN(n.number) {
		return
	}
	i, isKnown := w.fields[field]
	if !isKnown {
		if i = len(w.fields); i == maxValues {
			return
		}
		w.fields[strings.Clone(field)], w.fieldBytes = i, w.fieldBytes+placeBytes+len(field)
	}
	s := &w.sightings[place]
	if s.fields |= bitOf(i); place < w.rivals() {
		if s.numbers = append(s.numbers, make([]lastNumber, max(i+1-len(s.numbers), 0))...); n.end >= s.numbers[i].end {
			s.numbers[i] = n
		}
	}
}

func hasIdentifier(readings []payload.Reading) bool {
	for i := range readings {
		if readings[i].Identifies != 0 {
			return true
		}
	}
	return false
}

// watch shows a message to the witnesses, before its values are added. Unless mayWatchIDs, no payload.MayCount gets a new one.
func (e *entry) watch(at stamp, readings []payload.Reading, mayWatchIDs bool) {
	type member struct {
		first  *payload.Reading
		hash   uint64
		varies bool // within the message
	}
	members := make([]member, 0, maxWitnesses)
	for i := range readings {
		r := &readings[i]
		if r.Identifies == 0 {
			continue
		}
		hash := identityOf(r.Value())
		if j := slices.IndexFunc(members, func(m member) bool { return m.first.Name == r.Name }); j >= 0 {
			members[j].varies = members[j].varies || hash != members[j].hash
		} else if len(members) < maxWitnesses {
			members = append(members, member{first: r, hash: hash})
		}
	}
	for _, m := range members {
		all := e.witnesses()
		if i := slices.IndexFunc(all, func(w *witness) bool { return w.member == m.first.Name }); i >= 0 {
			all[i].see(at, readings, m.varies)
			continue
		}
		var former *fieldValue
		if i := e.find(m.first.Name, 0); i >= 0 && e.values[i].identifies() != 0 {
			former = &e.values[i]
		}
		hasChanged := m.varies || former != nil && identityOf(former.number, former.textOrEmpty()) != m.hash
		if hasChanged && len(all) < maxWitnesses && (mayWatchIDs || m.first.Identifies != payload.MayCount) {
			e.addWitness(m.first, former).see(at, readings, m.varies)
		}
	}
}

// addWitness begins with the one value that the member has had. former may be nil.
func (e *entry) addWitness(r *payload.Reading, former *fieldValue) *witness {
	w := &witness{member: strings.Clone(r.Name), kind: r.Identifies, fields: map[string]int{}}
	if w.kind == payload.MayCount {
		w.sightings = make([]sighting, 0, maxSightings)
	}
	if e.rare().witnesses = append(e.rare().witnesses, w); former == nil {
		return w
	}
	w.sight(identityOf(former.number, former.textOrEmpty()), stamp{former.end, former.wallUs})
	w.sightings[0].firstEnd = min(e.identifiedEnd, former.end)
	for i := range e.values {
		if v := &e.values[i]; v.isIdentified() {
			w.note(0, v.name.text, lastNumber{v.number, v.end})
		}
	}
	return w
}

// see gives all readings of a message to its value of the member.
func (w *witness) see(at stamp, readings []payload.Reading, varies bool) {
	for hash, own := range w.byValue(readings, varies) {
		place := w.sight(hash, at)
		for i := 0; i < len(own) && place >= 0; i++ {
			if r := &own[i]; !r.IsEarlier || varies {
				number, _ := r.Value()
				w.note(place, r.Name, lastNumber{number, at.end})
			}
		}
	}
}

// byValue yields the value of the member in a message, with the readings. If it varies, each sample has its own.
func (w *witness) byValue(readings []payload.Reading, varies bool) iter.Seq2[uint64, []payload.Reading] {
	return func(yield func(uint64, []payload.Reading) bool) {
		for len(readings) > 0 {
			n := 1
			for n < len(readings) && (!varies || readings[n].Sample == readings[0].Sample || readings[n].Kind.IsMarker()) {
				n++
			}
			if i := slices.IndexFunc(readings[:n], w.isMember); i >= 0 && !yield(identityOf(readings[i].Value()), readings[:n]) {
				return
			}
			readings = readings[n:]
		}
	}
}

func (w *witness) isMember(r payload.Reading) bool { return r.Identifies != 0 && r.Name == w.member }

// variesIn reports whether the member has several values in one message.
func (w *witness) variesIn(readings []payload.Reading) bool {
	i := slices.IndexFunc(readings, w.isMember)
	if i < 0 {
		return false
	}
	first := identityOf(readings[i].Value())
	return slices.ContainsFunc(readings[i+1:], func(r payload.Reading) bool { return w.isMember(r) && identityOf(r.Value()) != first })
}

// firstAround returns the first value that has come both up to a message and from it on, or nil.
func (w *witness) firstAround(end uint64) (first *sighting) {
	for i := range w.sightings {
		if s := &w.sightings[i]; s.firstEnd <= end && end <= s.lastEnd && (first == nil || s.firstEnd < first.firstEnd) {
			first = s
		}
	}
	return first
}

// senders returns the values of the member with which a field has come, the newest first. It leaves out those that have
// left the history, which begins at the offset first, and those without which the topic has gone on for forgetTime.
func (w *witness) senders(field string, e *entry, first uint64, buffer []*sighting) []*sighting {
	place, isKnown := w.fields[field]
	for i := range w.sightings {
		if s := &w.sightings[i]; isKnown && s.fields&bitOf(place) != 0 && s.lastEnd > first && s.isWithin(forgetTime, e) {
			buffer = append(buffer, s)
		}
	}
	return buffer
}

// isWithin reports whether the topic has gone on without a value for at most some time.
func (s *sighting) isWithin(d time.Duration, e *entry) bool {
	return s.wallUs+uint64(d.Microseconds()) >= e.wallUs
}

// takeTurns reports whether senders are several devices, and neither one that has been replaced nor a counter.
func (w *witness) takeTurns(senders []*sighting) bool {
	isNamed := w.kind == payload.NamesDevice
	if isNamed && len(senders) > 2 {
		return true
	}
	for i := 1; i < len(senders); i++ {
		newer, older := senders[i-1], senders[i]
		hasReturned := newer.firstEnd < older.lastEnd
		if hasReturned && (isNamed || older.firstEnd < newer.lastEnd) {
			return true
		}
	}
	return false
}

// shareMessage reports whether two names of devices have come in one message.
func (w *witness) shareMessage(senders []*sighting) bool {
	for i := 1; i < len(senders) && w.kind == payload.NamesDevice; i++ {
		if senders[i-1].lastEnd == senders[i].lastEnd {
			return true
		}
	}
	return false
}

// judge reports whether several devices send a field. If one has just replaced another, or the member may be a state,
// rivals has the last numbers of the others.
func (w *witness) judge(f *fact, e *entry, first uint64) (areSeveral bool, rivals extent) {
	var buffer [maxSightings]*sighting
	senders := w.senders(f.name, e, first, buffer[:0])
	if len(senders) < 2 {
		return false, noExtent
	}
	// A state is believed only while the number of each recent one is known.
	lacksNumbers := slices.ContainsFunc(senders, func(s *sighting) bool { return s.numbers == nil && s.isWithin(replaceTime, e) })
	if isState := w.mayBeState(e) && !lacksNumbers; w.shareMessage(senders) || !isState && w.takeTurns(senders) {
		return true, noExtent
	}
	rivals, field := noExtent, w.fields[f.name]
	for _, s := range senders {
		if field < len(s.numbers) && s.numbers[field].end != 0 && s.numbers[field].end != f.end && s.isWithin(replaceTime, e) {
			rivals = rivals.with(s.numbers[field].number)
		}
	}
	return false, rivals
}
