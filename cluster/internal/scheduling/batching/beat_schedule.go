package batching

import (
	"cmp"
	"time"
)

// Beats are the times At plus or minus a multiple of Interval. The zero value has none.
type Beats struct {
	At       time.Time
	Interval time.Duration
}

// firstAfter returns the first beat that is later than t.
func (b Beats) firstAfter(t time.Time) time.Time {
	since := (t.Sub(b.At)%b.Interval + b.Interval) % b.Interval
	return t.Add(b.Interval - since)
}

// Schedule says when a group's entry of paced commands is due. The zero value is ready. Not safe for concurrent use.
type Schedule struct {
	// Shortest is Tempo.Shortest.
	Shortest time.Duration

	paidUntil time.Time // each entry moves it on by calmBeats intervals
	lastBeat  time.Time // of the last entry on a beat
	lastEntry time.Time
	isSlow    bool           // the commit of the last entry has taken longer than an interval
	absences  map[string]int // by sender: entries since its last batch, 0 if the open entry has one

	// The open entry; zero before Plan.
	beats    Beats     // zero if the group is not busy
	earliest time.Time // it is due then, or a window later if somebody may still come
	inSeries bool      // it follows the last entry closely, so the senders of that one are expected again
}

// Came notes that the open entry has a batch of a sender.
func (s *Schedule) Came(sender string) {
	if s.absences == nil {
		s.absences = make(map[string]int)
	}
	s.absences[sender] = 0
}

// Due returns when the open entry should be made, unless more batches come. No other entry may be in flight;
// answered is when the last one was answered.
func (s *Schedule) Due(now, answered time.Time, interval time.Duration) time.Time {
	if s.earliest.IsZero() {
		s.plan(now, answered, interval)
	}
	// Groups with longer intervals keep to one time, so that they share a flush.
	if s.beats.Interval > cmp.Or(s.Shortest, shortest) || s.inSeries && s.lacksSender() {
		return s.earliest.Add(window)
	}
	return s.earliest
}

func (s *Schedule) plan(now, answered time.Time, interval time.Duration) {
	s.earliest, s.inSeries = now, interval > 0 && now.Sub(answered) < window
	s.isSlow = !s.lastEntry.IsZero() && answered.Sub(s.lastEntry) > interval
	if s.paidUntil.Sub(now) <= burst*calmBeats*interval {
		return
	}
	next := Beats{time.Unix(0, 0), interval}.firstAfter(now.Add(-window))
	if next.Sub(s.lastBeat) < window {
		next = next.Add(interval)
	}
	s.beats, s.earliest, s.inSeries = Beats{next, interval}, next, true
}

func (s *Schedule) lacksSender() bool {
	for _, absent := range s.absences {
		if absent > 0 {
			return true
		}
	}
	return false
}

// Close counts an entry, paced or not. It returns the beats that the senders should keep to.
func (s *Schedule) Close(now time.Time, interval time.Duration) Beats {
	price, most := calmBeats*interval, maxDebt*calmBeats*interval
	if s.isSlow { // waiting for beats as well would halve the pace
		price = interval
	}
	s.paidUntil, s.lastEntry = now.Add(min(max(s.paidUntil.Sub(now), 0)+price, most)), now
	for sender, absent := range s.absences {
		if s.absences[sender]++; absent == regularEntries {
			delete(s.absences, sender)
		}
	}
	beats := s.beats
	if beats.Interval > 0 && !now.Before(beats.At) {
		s.lastBeat, s.paidUntil = beats.At, now.Add(most) // or the debt would hover at the threshold
	}
	s.beats, s.earliest = Beats{}, time.Time{}
	return beats
}
