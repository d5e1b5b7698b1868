package readings

import (
	"cmp"
	"math"
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// With the key time, the latest value of a field is its newest sample. The samples that came after that one are its rivals,
// because a clock can step back. Messages are read in any order, so a field has a summary of each stretch that has been read.

const runBytes, sliceBytes = 64, 24

// extent has the lowest and the highest of some numbers.
type extent struct{ low, high float64 }

var noExtent = extent{math.Inf(1), math.Inf(-1)}

func (e extent) with(number float64) extent {
	if math.IsNaN(number) {
		return e
	}
	return e.join(extent{number, number})
}

func (e extent) join(other extent) extent {
	return extent{min(e.low, other.low), max(e.high, other.high)}
}

// run sums up all samples of a field in the messages with firstEnd <= end <= lastEnd.
type run struct {
	firstEnd, lastEnd uint64
	// newestUs is 0 if all have come too late.
	newestUs    uint64
	all, rivals extent
	// hasText: one of all is no number. hasTextRival: one of the rivals.
	hasText, hasTextRival bool
}

// then joins a run with the one that follows it.
func (a run) then(b run) run {
	if b.newestUs < a.newestUs {
		b.newestUs, b.rivals, b.hasTextRival = a.newestUs, a.rivals.join(b.all), a.hasTextRival || b.hasText
	}
	b.firstEnd, b.all, b.hasText = a.firstEnd, a.all.join(b.all), a.hasText || b.hasText
	return b
}

// timeline has the runs of a field, ascending.
type timeline []run

func (t timeline) whole() run {
	sum := run{all: noExtent, rivals: noExtent}
	for _, r := range t {
		sum = sum.then(r)
	}
	return sum
}

// with adds the run of one message, and joins those between which nothing is unread.
func (t timeline) with(message run, unread []offsets) timeline {
	i, _ := slices.BinarySearchFunc(t, message.lastEnd, func(r run, end uint64) int { return cmp.Compare(r.lastEnd, end) })
	if i < len(t) && t[i].firstEnd <= message.lastEnd {
		return t
	}
	var buffer [4]run
	joined := buffer[:0]
	for _, part := range [...][]run{t[:i], {message}, t[i:]} {
		for _, r := range part {
			last := len(joined) - 1
			if last < 0 || slices.ContainsFunc(unread, func(o offsets) bool { return max(o.from, joined[last].lastEnd) < min(o.to, r.firstEnd-1) }) {
				joined = append(joined, r)
			} else {
				joined[last] = joined[last].then(r)
			}
		}
	}
	return append(t[:0], joined...)
}

// timelines is what an entry has more in a history with the key time.
type timelines struct {
	// byPlace has the places of entry.values, and may be shorter.
	byPlace []timeline
	runs    int // their capacities
	// afterLoss is the first message that is known to follow entry.lostEnd. No sample that was left out is newer.
	afterLoss stamp
}

// bytes and of accept nil.
func (all *timelines) bytes() int {
	if all == nil {
		return 0
	}
	return 2*sliceBytes + sliceBytes*cap(all.byPlace) + runBytes*all.runs
}

func (all *timelines) of(place int) timeline {
	if all == nil || place >= len(all.byPlace) {
		return nil
	}
	return all.byPlace[place]
}

func (all *timelines) set(place int, t timeline) {
	all.byPlace = append(all.byPlace, make([]timeline, max(place+1-len(all.byPlace), 0))...)
	all.runs, all.byPlace[place] = all.runs+cap(t)-cap(all.byPlace[place]), t
}

// move follows a value to a lower place. It accepts nil.
func (all *timelines) move(from, to int) {
	if all != nil && from != to {
		all.set(to, all.of(from))
		all.set(from, nil)
	}
}

// samples has what one message says about one field.
type samples struct {
	run
	newest *payload.Reading
}

// addSamples is add for a history with the key time.
func (e *entry) addSamples(x *index, at stamp, readings []payload.Reading, mayChart bool) {
	all, c := e.timelines(), e.chart()
	if at.end > e.lostEnd() && (all.afterLoss.end <= e.lostEnd() || at.end < all.afterLoss.end) {
		all.afterLoss = at
	}
	defer clear(x.samples)
	for n, i := 0, -1; n < len(readings); n++ {
		r := &readings[n]
		if i = e.placeOf(&x.names, r, i+1, at.end); i < 0 {
			continue
		}
		v := &e.values[i]
		if r.Kind.IsMarker() {
			e.setMarker(v, r, at)
			continue
		}
		number, _ := r.Value()
		s, isKnown := x.samples[v.name.text]
		if !isKnown {
			s.run = run{firstEnd: at.end, lastEnd: at.end, all: noExtent, rivals: noExtent}
		}
		us := cmp.Or(r.TimeUs(), at.wallUs)
		if payload.IsTooLate(us, at.wallUs) {
			us = 0
		}
		if s.all, s.hasText = s.all.with(number), s.hasText || math.IsNaN(number); !r.IsEarlier || s.newest == nil {
			s.newestUs, s.newest = us, r
		}
		if x.samples[v.name.text] = s; c != nil && us != 0 && (!math.IsNaN(number) || c.has(i)) {
			if sample := c.sampleAt(us); sample >= 0 {
				c.set(i, sample, number, mayChart)
			}
		}
	}
	isIdentified := hasIdentifier(readings)
	for name, s := range x.samples {
		i := e.find(name, 0)
		if i < 0 { // it has made room
			e.noteLost(at.end)
			continue
		}
		v, t := &e.values[i], all.of(i)
		newestUs := t.whole().newestUs
		isLatest := s.newestUs > newestUs || s.newestUs == newestUs && at.end >= v.end
		if e.noteOrder(v, s.newest, at, isLatest); isLatest {
			number, text := s.newest.Value()
			e.set(v, s.newest, at, number, text, isIdentified)
		}
		all.set(i, t.with(s.run, x.unread))
	}
}

// applyTimeline adds the time and the rivals of a value.
func (v *view) applyTimeline(f *fact, all *timelines) {
	t := all.of(f.place)
	if t == nil {
		return
	}
	sum, e := t.whole(), v.entry
	if f.sampleUs, f.lastEnd, f.rivals, f.rivalry = sum.newestUs, sum.lastEnd, sum.rivals, Clock; sum.hasTextRival {
		f.suspect(Clock, "")
	}
	switch {
	case v.frontier > 0 && f.sampleUs < v.index.frontierUs(): // no sample is newer than its arrival
		f.doubt(StillReading)
	case f.sampleUs == 0:
		f.doubt(TooLate)
	case e.lostEnd() > v.index.first && (all.afterLoss.end <= e.lostEnd() || f.sampleUs < all.afterLoss.wallUs):
		f.doubt(LeftOut)
	}
}
