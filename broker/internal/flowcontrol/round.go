package flowcontrol

import "time"

// This file measures how far away a client is, and how much it takes in one round trip. DESIGN.md has the rule.

const (
	// minRoundTrip allows for the scheduling delays of a busy machine.
	minRoundTrip = time.Millisecond
	// maxRoundTrip is beyond any network. A client that takes longer to answer is busy.
	maxRoundTrip = 2 * time.Second
)

// round is the time in which a client acknowledges as many messages as it had in flight at its first acknowledgement.
type round struct {
	start time.Duration
	// roundTripUs is the shortest time in which the client has answered, 0 if none is known.
	roundTripUs uint32
	// owed is that of the round before until the first acknowledgement. older is how many messages were in flight at the start.
	owed, acks, older uint16
	// number counts the rounds.
	number uint8
	state  roundState
	// hasPubrec: a message of this round takes two round trips.
	hasPubrec bool
	// wasLate: an acknowledgement has come after the patience, and no round has ended within it since. isSlow lasts
	// until the client has also caught up.
	wasLate, isSlow bool
}

type roundState uint8

const (
	idle    roundState = iota // nothing is known to be in flight
	untimed                   // messages were sent at unknown times before the start
	timed                     // all messages but the older ones were sent after the start
)

// SentFirst says that a message was sent while no other was in flight.
func (w *Window) SentFirst(now time.Duration) {
	w.round.begin(timed, 0, now)
	w.pace.fade(now) // the client was not busy
}

// Owes says that messages are in flight. It is needed if the first of them was sent without SentFirst.
func (w *Window) Owes(now time.Duration) {
	if w.round.state == idle {
		w.round.begin(untimed, 0, now)
	}
}

// CaughtUp says that no message waits for the window.
func (w *Window) CaughtUp() {
	r := &w.round
	r.wasLate = r.wasLate && r.state != idle
	r.isSlow = r.wasLate
}

// Round returns the number of the present round.
func (w *Window) Round() uint8 { return w.round.number }

// IsSlow reports whether the client's answers have come later than its distance explains, and it has not caught up since.
func (w *Window) IsSlow() bool { return w.round.isSlow }

// IsOverdue reports whether the present round should have ended.
func (w *Window) IsOverdue(now time.Duration) bool {
	return w.round.state != idle && now-w.round.start > w.patience()
}

// answersSingly reports whether the client's last answers were less than a whole round at once.
func (w *Window) answersSingly() bool {
	return w.round.acks > 0 || w.acks < int32(w.round.owed) || w.pace.incomplete > 0 && w.pace.incomplete < w.Size()
}

// way returns the shortest time from a PUBLISH until its place in the window is free again.
func (w *Window) way() time.Duration {
	if w.round.hasPubrec {
		return 2*w.round.roundTrip() + w.commitTime()
	}
	return w.round.roundTrip() + w.commitTime()
}

// period returns how long a full window should keep the client busy. Twice the way leaves it room to double.
func (w *Window) period() time.Duration { return max(minPeriod, 2*w.way()) }

// patience returns how long a round may take. That of a prompt client with few messages takes up to two ways, and ways vary.
// Until a round trip is measured, the client may be at any distance.
func (w *Window) patience() time.Duration {
	least := minPeriod
	if w.round.roundTripUs == 0 {
		least = maxRoundTrip
	}
	return max(least, 2*w.way()*9/8)
}

// countRound counts acknowledgements, and returns how many messages the client can take beyond its least window: twice
// those of this round, and fewer if the round has lasted more than half a period.
func (w *Window) countRound(count, inFlight int, now time.Duration) int32 {
	w.Owes(now)
	r := &w.round
	if r.acks == 0 {
		r.owed = uint16(inFlight)
	}
	r.acks = uint16(min(int(r.acks)+count, maxWindow))
	r.measure(int(r.acks), now)
	period, passed := w.period(), now-r.start
	wanted := int32(time.Duration(r.acks) * period / max(passed, period/2))
	isLate, isOver := passed > w.patience(), r.acks >= r.owed
	if passed > period { // the client may have been faster when the round began
		wanted = min(wanted, w.acks)
	}
	r.wasLate = isLate || r.wasLate && !isOver
	if r.isSlow = r.isSlow || isLate; !isOver {
		return wanted
	}
	wanted = max(wanted, w.resumedSize(passed))
	if left := inFlight - count; left > 0 {
		r.begin(timed, left, now)
	} else {
		r.begin(idle, 0, now)
	}
	return wanted
}

// resumedSize returns the size that the window had before a Restart, or as much of it as the client would work off in
// minPeriod at the pace of the round that ends.
func (w *Window) resumedSize(passed time.Duration) int32 {
	former, r := time.Duration(w.formerSize), &w.round
	if w.formerSize = 0; int32(r.acks) < w.minSize { // too few to tell
		return 0
	}
	work := max(passed-w.way()*9/8, minRoundTrip) // round trips vary
	return int32(min(former, time.Duration(r.acks)*minPeriod/work))
}

func (r *round) begin(state roundState, older int, now time.Duration) {
	if r.acks > 0 {
		r.number++
	}
	r.state, r.start, r.acks, r.older, r.hasPubrec = state, now, 0, uint16(older), false
}

// measure takes a sample of the round trip if one of so many answers must be for a message that was sent in this round.
func (r *round) measure(answers int, now time.Duration) {
	sample := uint32(min(max(now-r.start, minRoundTrip), maxRoundTrip).Microseconds())
	if r.state == timed && answers > int(r.older) && (r.roundTripUs == 0 || sample < r.roundTripUs) {
		r.roundTripUs = sample
	}
}

func (r *round) roundTrip() time.Duration { return time.Duration(r.roundTripUs) * time.Microsecond }
