package timekeeper

import (
	"slices"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// All times in this file are in milliseconds.
const (
	// tolerance is how far a node's clock may move against the group's before the anchor is replaced.
	tolerance = 1000

	// margin is taken off what an anchor says, so that its errors end nothing early.
	margin = 2 * tolerance

	// agreement is by how much wall clocks, or the times by which they have advanced, may differ and still agree.
	agreement = 5000

	// setBackExpiryMs is how long an anchor remembers that a wall clock was set back. Without a limit, a clock that
	// has once shown the next century would keep all downtime from counting.
	setBackExpiryMs = int64(24 * time.Hour / time.Millisecond)

	// never is the wall time of an anchor whose nodes did not agree. No clock has advanced since then, also
	// for a node of a release that knows no readings.
	never = 1 << 62
)

// reading is what the clocks of a node showed.
type reading = shoalpb.ClockReading

// between returns to - from.
func between(from, to uint64) int64 { return int64(to - from) }

func isOff(ms int64) bool { return ms > tolerance || ms < -tolerance }

// readingOf returns the reading of a node in an anchor, nil if there is none. The anchor may be nil.
func readingOf(anchor *shoalpb.Tick, node string) *reading {
	for _, r := range anchor.GetReadings() {
		if r.Node == node {
			return r
		}
	}
	return nil
}

// byUptime returns the time since an anchor by the machines that have not restarted since. ok is false if there is none.
func byUptime(anchor *shoalpb.Tick, now []*reading) (passed uint64, ok bool) {
	for _, r := range now {
		then := readingOf(anchor, r.Node)
		if r.Machine == 0 || r.Machine != then.GetMachine() || r.UptimeMs < then.UptimeMs {
			continue
		}
		if since := r.UptimeMs - then.UptimeMs; !ok || since < passed {
			passed, ok = since, true
		}
	}
	return passed, ok
}

// byWall returns the time since an anchor by the wall clocks. ok is false unless a majority of the voters agrees.
func byWall(anchor *shoalpb.Tick, now []*reading, voters int) (passed uint64, ok bool) {
	var advances []int64
	for _, r := range now {
		from, stepped := anchor.WallMs, int64(0)
		if then := readingOf(anchor, r.Node); then != nil {
			from = then.WallMs + then.SetBackMs
			stepped = max(setForwardSince(then, r)-int64(then.SetBackMs), 0) // from has the steps that undo one back
		}
		if since := between(from, r.WallMs); since >= -agreement { // otherwise the clock is wrong, or was
			advances = append(advances, max(since-stepped, 0))
		}
	}
	slices.Sort(advances)
	for i, majority := 0, voters/2+1; i+majority <= len(advances); i++ {
		if advances[i+majority-1]-advances[i] <= agreement {
			return uint64(advances[0]), true
		}
	}
	return 0, false
}

// setForwardSince returns by how much a node has seen its wall clock being set forward between two readings.
func setForwardSince(then, now *reading) int64 {
	if now.SetForwardMs < then.SetForwardMs { // it has another disk
		return int64(now.SetForwardMs)
	}
	return between(then.SetForwardMs, now.SetForwardMs)
}

// fits reports whether a reading is what an anchor predicts for this time of the group's clock. If the
// cluster cannot store readings yet, only the wall time of the anchor is compared.
func fits(anchor *shoalpb.Tick, clockMs uint64, r *reading) bool {
	if anchor == nil {
		return false
	}
	passed := between(anchor.ClockMs, clockMs)
	then := readingOf(anchor, r.Node)
	switch {
	case then == nil, then.Machine != r.Machine, then.SetForwardMs != r.SetForwardMs, then.SetBackMs > 0 && passed >= int64(then.SetBackForMs):
		return false
	case r.Machine != 0 && isOff(between(then.UptimeMs, r.UptimeMs)-passed):
		return false
	}
	return !isOff(between(then.WallMs, r.WallMs) - passed)
}

// noteSetBack notes in a new reading how far its wall clock is behind the latest time that it has shown, given an
// earlier anchor.
func noteSetBack(anchor *shoalpb.Tick, clockMs uint64, r *reading) {
	if then := readingOf(anchor, r.Node); then != nil {
		carrySetBack(then, max(between(anchor.ClockMs, clockMs), 0), r)
	}
}

// carrySetBack does the same, given an earlier reading and the time since. It keeps a larger step that r has already.
func carrySetBack(then *reading, passed int64, r *reading) {
	step, earlier, left := between(r.WallMs, then.WallMs)+passed, int64(then.SetBackMs), int64(then.SetBackForMs)-passed
	if left <= 0 {
		earlier = 0
	}
	if step > agreement {
		left = setBackExpiryMs
	}
	if total := step + earlier; total > max(agreement, int64(r.SetBackMs)) && left > 0 {
		r.SetBackMs, r.SetBackForMs = uint64(total), uint64(left)
	}
}

// predictMissing returns what the clocks of an anchor's nodes should show now, for those that are missing in now.
// When nodes stop one after the other, the last leader reads only its own clocks, and one is too few to measure the
// downtime. It predicts nothing unless the first reading shows that the group's clock has missed no time.
func predictMissing(anchor *shoalpb.Tick, clockMs uint64, now []*reading) (predicted []*reading) {
	own := readingOf(anchor, now[0].Node)
	if own == nil {
		return nil
	}
	byGroup, byOwn := between(anchor.ClockMs, clockMs), between(own.WallMs, now[0].WallMs)
	if max(byGroup-byOwn, byOwn-byGroup) > agreement {
		return nil
	}
	passed := max(byGroup, byOwn, 0) // later readings make a shorter downtime
	for _, then := range anchor.Readings {
		if slices.ContainsFunc(now, func(r *reading) bool { return r.Node == then.Node }) {
			continue
		}
		r := &reading{
			Node: then.Node, Machine: then.Machine, SetForwardMs: then.SetForwardMs, Synchronised: then.Synchronised,
			UptimeMs: then.UptimeMs + uint64(passed), WallMs: then.WallMs + uint64(passed),
		}
		carrySetBack(then, passed, r)
		predicted = append(predicted, r)
	}
	return predicted
}

// agreedWall returns the wall time of the first reading if a majority of the voters agrees with it, and never otherwise.
// slack is how much later the other readings may have been taken.
func agreedWall(now []*reading, voters int, slack int64) uint64 {
	agreeing := 0
	for _, r := range now {
		if ahead := between(now[0].WallMs, r.WallMs); -agreement <= ahead && ahead <= agreement+slack {
			agreeing++
		}
	}
	if agreeing <= voters/2 || now[0].WallMs == 0 {
		return never
	}
	return now[0].WallMs + now[0].SetBackMs
}
