package batching

import "time"

// Pace lets the paced batches of one sender to one group leave on that group's beats. The zero value is ready. Not safe
// for concurrent use.
type Pace struct {
	beats     Beats // a batch that leaves then arrives on a beat
	confirmed time.Time
	due       time.Time // when the waiting batch leaves; zero if none waits
}

// Answered takes the beats that the leader's answer to a paced batch names, if any.
func (p *Pace) Answered(beats Beats, now time.Time) { p.beats, p.confirmed = beats, now }

// Rest returns how much longer the waiting batch should stay. The first call chooses its beat, so a timer that
// fires late does not make it wait for another one.
func (p *Pace) Rest(now time.Time) time.Duration {
	if p.due.IsZero() {
		if p.due = now; p.beats.Interval > 0 && now.Sub(p.confirmed) < beatExpiry {
			p.due = p.beats.firstAfter(now.Add(-window / 2))
		}
	}
	return max(p.due.Sub(now), 0)
}

// Sent notes that the waiting batch has left.
func (p *Pace) Sent() { p.due = time.Time{} }

// Awaited is the rest before a publish for which somebody is known to wait.
const Awaited time.Duration = -1

// MayWait reports whether a publish is paced. sinceLast is the time since its client's last publish to the group, and rest
// the time since the client last got something that it may have waited for. interval is the group's, or 0 if that is not known.
//
// A client whose answer depends on another client's message sends a beat after its own was answered. The margin
// covers that, or the two would keep each other on beats.
func MayWait(sinceLast, rest, interval time.Duration) bool {
	return rest != Awaited && (sinceLast >= quietTime || interval > 0 && min(sinceLast, rest) >= interval+2*window)
}
