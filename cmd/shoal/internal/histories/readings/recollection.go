package readings

import (
	"math"
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// A window answers a doubt about devices, order or a list, because it checks every sample. But a device may send less often
// than the window is long. So the doubt stays if a number that it is about is outside, whatever its age. The index knows only
// that there are such numbers. A window remembers them, for its own fields.

// recollection has the numbers of a field that may be the present one.
type recollection struct {
	// last is the last number of all. It stands for the one device that a topic has had until it gets a witness.
	last lastNumber
	// senders has the last number for each sighting of the first witnesses of the entry.
	senders   []sender
	witnesses int
	// newest has the numbers with the highest payload.Reading.SentUs, which is newestMs.
	newestMs uint64
	newest   extent
}

type sender struct {
	id uint64
	lastNumber
}

// senderID tells the values of different witnesses apart.
func senderID(witness int, hash uint64) uint64 { return hash + uint64(witness) }

func (c *recollection) remember(e *entry, m *message, field string) {
	all := e.witnesses()
	for ; c.witnesses < len(all); c.witnesses++ {
		if s := all[c.witnesses].firstAround(c.last.end); s != nil {
			c.note(senderID(c.witnesses, s.hash), c.last)
		}
	}
	for i, w := range all {
		varies := w.variesIn(m.readings)
		for hash, own := range w.byValue(m.readings, varies) {
			if !slices.ContainsFunc(w.sightings, func(s sighting) bool { return s.hash == hash }) {
				continue
			}
			for j := range own {
				if r := &own[j]; r.Name == field && (!r.IsEarlier || varies) {
					number, _ := r.Value()
					c.note(senderID(i, hash), lastNumber{number, m.end})
				}
			}
		}
	}
	c.forgetSenders(all)
	for i := range m.readings {
		if r := &m.readings[i]; r.Name == field && !r.Kind.IsMarker() {
			c.noteReading(r, m.end)
		}
	}
}

func (c *recollection) noteReading(r *payload.Reading, end uint64) {
	number, _ := r.Value()
	if end >= c.last.end && !r.IsEarlier && !math.IsNaN(number) {
		c.last = lastNumber{number, end}
	}
	if ms := r.SentUs() / 1000; ms > c.newestMs {
		c.newestMs, c.newest = ms, noExtent.with(number)
	} else if ms == c.newestMs && ms != 0 {
		c.newest = c.newest.with(number)
	}
}

func (c *recollection) find(id uint64) *sender {
	if i := slices.IndexFunc(c.senders, func(s sender) bool { return s.id == id }); i >= 0 {
		return &c.senders[i]
	}
	return nil
}

func (c *recollection) note(id uint64, n lastNumber) {
	switch s := c.find(id); {
	case math.IsNaN(n.number):
	case s == nil:
		c.senders = append(c.senders, sender{id, n})
	case n.end >= s.end:
		s.lastNumber = n
	}
}

// forgetSenders drops those that the witnesses have forgotten, once these are many.
func (c *recollection) forgetSenders(all []*witness) {
	if len(c.senders) <= len(all)*(maxSightings+maxSightings/4) {
		return
	}
	isKnown := map[uint64]bool{}
	for i, w := range all {
		for _, s := range w.sightings {
			isKnown[senderID(i, s.hash)] = true
		}
	}
	c.senders = slices.DeleteFunc(c.senders, func(s sender) bool { return !isKnown[s.id] })
}

// recall returns the numbers that the doubts of a fact about devices and order are about. lacks: one of them may be in a
// message that has not been read, which are those with an end up to unread.
func (c *recollection) recall(v *view, f *fact, unread uint64) (numbers extent, lacks bool) {
	numbers, stored := noExtent, v.stored(f)
	if stored.isOutOfOrder() {
		if lacks = c.newestMs < stored.newestMs.get(); !lacks {
			numbers = c.newest
		}
	}
	for i, w := range v.entry.witnesses() {
		areSeveral, rivals := w.judge(f, v.entry, v.index.first)
		if numbers = numbers.join(rivals); !areSeveral {
			continue
		}
		for _, s := range w.senders(f.name, v.entry, v.index.first, nil) {
			if last := c.find(senderID(i, s.hash)); last != nil && last.end > unread {
				numbers = numbers.with(last.number)
			} else {
				lacks = true
			}
		}
	}
	return numbers, lacks
}

// answerDoubt lets a window answer the doubt of a fact, if it knows all numbers that the doubt is about. Those become the
// fact's rivals. It returns true if older messages may have further ones.
func (w *window) answerDoubt(v *view, f *fact, field int) (looksBack bool) {
	if !f.doubted.isAboutLast() || f.hasFirmDoubt || f.unknown != "" {
		return false
	}
	numbers, newest := f.rivals, f
	hasOwn := !math.IsNaN(f.number)
	if !hasOwn { // only items have the field
		numbers, newest = noExtent, nil
	}
	for x, item := range v.listed {
		if x.name() != f.name || item.unknown == Expired || hasOwn && !v.mayReplace(item, f) {
			continue
		}
		if math.IsNaN(item.number) {
			return false
		}
		if numbers = numbers.with(item.number).join(item.rivals); !hasOwn && (newest == nil || item.isAfter(newest)) {
			newest = item
		}
	}
	if hasOwn {
		var c recollection
		if s := w.series[seriesKey{v.entry, field}]; s != nil {
			c = s.recollection
		}
		others, lacks := c.recall(v, f, w.frontier().to)
		if lacks && (len(w.unread) > 0 || w.full != 0) {
			return len(w.unread) > 0
		}
		numbers = numbers.join(others)
	}
	f.end, f.wallUs, f.sampleUs, f.hasSampleTime = newest.end, newest.wallUs, newest.sampleUs, newest.hasSampleTime
	f.isAnswered, f.rivals, f.rivalry = true, numbers, f.doubted
	return false
}
