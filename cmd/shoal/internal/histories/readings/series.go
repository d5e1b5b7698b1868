package readings

import (
	"cmp"
	"math"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

const (
	// A window has the extremes of each of its steps, and of the step that has begun. So it is up to a fifth too long.
	windowSteps = 5

	seriesBytes, senderBytes = 320, 24
)

// series is what a window has of one field of an entry. Messages may be added in any order, and more than once.
type series struct {
	slots [windowSteps + 1]slot // by their steps, in a ring
	// gaps has the last step with a sample that cannot be checked, for each of gapNames.
	gaps [len(gapNames)]uint32
	recollection
	names *rivalNames // nil, except in those of window.otherNames
}

const (
	gapNoNumber = iota
	gapUnreadable
	gapNoBirth
	gapLeftOut
)

var gapNames = [...]Gap{gapNoNumber: WindowNoNumber, gapUnreadable: WindowUnreadable, gapNoBirth: WindowNoBirth, gapLeftOut: WindowLeftOut}

// slot has the lowest and the highest number of a step, and their times: see sample.
type slot struct {
	low, high     float64
	lowMs, highMs uint48
	step          uint32
}

func (s *series) bytes() int { return seriesBytes + senderBytes*cap(s.senders) + s.names.bytes() }

// message is one that a window reads, or the part of it that is from one device.
type message struct {
	stamp
	readings []payload.Reading
	// isRecent: it has arrived in the window. lacksBirth: it has an alias of Sparkplug B without a name.
	isRecent, lacksBirth bool
}

// finding is what a message has of one field.
type finding struct {
	numbers extremes
	gaps    [len(gapNames)]bool
}

func (f *finding) isEmpty() bool { return *f == finding{numbers: noExtremes} }

func (m *message) find(field string) finding {
	f, hasSample, mayHaveMore := finding{numbers: noExtremes}, false, false
	for r, isField := range payload.Samples(m.readings, field) {
		if number, _ := r.Value(); isField && !math.IsNaN(number) {
			f.numbers.add(sample{number, cmp.Or(r.TimeUs(), m.wallUs)})
		} else {
			f.gaps[gapNoNumber] = true
		}
		hasSample, mayHaveMore = true, mayHaveMore || r.IsListed()
	}
	isBroken := len(m.readings) > 0 && m.readings[len(m.readings)-1].Kind == payload.Unreadable
	f.gaps[gapUnreadable], f.gaps[gapNoBirth] = isBroken && (!hasSample || mayHaveMore), m.lacksBirth && !hasSample
	return f
}

func (s *series) add(f *finding, step uint32) {
	for kind, has := range f.gaps {
		if has {
			s.gaps[kind] = max(s.gaps[kind], step)
		}
	}
	if f.numbers == noExtremes {
		return
	}
	at := &s.slots[step%uint32(len(s.slots))]
	if at.step < step {
		*at = slot{low: noExtent.low, high: noExtent.high, step: step}
	}
	// If the slot has a later step, a clock has been ahead. The sample then counts for too long, but it counts.
	if n, ms := f.numbers.low.number, f.numbers.low.us/1000; n < at.low || n == at.low && ms > at.lowMs.get() {
		at.low = n
		at.lowMs.set(ms)
	}
	if n, ms := f.numbers.high.number, f.numbers.high.us/1000; n > at.high || n == at.high && ms > at.highMs.get() {
		at.high = n
		at.highMs.set(ms)
	}
}

// since sums up the steps from first on.
func (s *series) since(first uint32) extremes {
	all := noExtremes
	for i := range s.slots {
		if at := &s.slots[i]; at.step >= first {
			all.add(sample{at.low, 1000 * at.lowMs.get()})
			all.add(sample{at.high, 1000 * at.highMs.get()})
		}
	}
	for kind, step := range s.gaps {
		if step >= first {
			all.gap = gapNames[kind]
		}
	}
	return all
}

// sample is a number and its own time, or without the key time its arrival.
type sample struct {
	number float64
	us     uint64
}

// extremes has the lowest and the highest of some samples. Of equal ones it has the last.
type extremes struct {
	low, high sample
	gap       Gap
}

var noExtremes = extremes{low: sample{number: noExtent.low}, high: sample{number: noExtent.high}}

func (e *extremes) add(s sample) {
	if s.number < e.low.number || s.number == e.low.number && s.us > e.low.us {
		e.low = s
	}
	if s.number > e.high.number || s.number == e.high.number && s.us > e.high.us {
		e.high = s
	}
}

func (e *extremes) extent() extent { return extent{e.low.number, e.high.number} }

// within returns the extremes as an answer has them, for a field with these limits.
func (e *extremes) within(b Bounds) *Window {
	w := &Window{Gap: e.gap}
	if e.extent() == noExtent {
		return w
	}
	w.Min = &Sample{e.low.number, time.UnixMicro(int64(e.low.us)).UTC()}
	w.Max = &Sample{e.high.number, time.UnixMicro(int64(e.high.us)).UTC()}
	if below, above := b.excess(w.Min.Number), b.excess(w.Max.Number); below > above {
		w.Worst = w.Min
	} else if above > 0 {
		w.Worst = w.Max
	}
	return w
}

// join returns the window of a field that two topics have. Each may be nil.
func (w *Window) join(other *Window, b Bounds) *Window {
	if w == nil || other == nil {
		return cmp.Or(w, other)
	}
	both := noExtremes
	both.gap = cmp.Or(w.Gap, other.Gap)
	for _, s := range []*Sample{w.Min, w.Max, other.Min, other.Max} {
		if s != nil {
			both.add(sample{s.Number, uint64(s.Time.UnixMicro())})
		}
	}
	return both.within(b)
}
