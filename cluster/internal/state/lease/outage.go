package lease

import "time"

// outages keeps a leader from declaring processes dead for a silence that all have shared. While no majority
// confirms renewals, nobody is to blame. Afterwards the nodes come back one by one.
type outages struct {
	times Detection // the leader's own; without a Grace nobody is excused
	// confirmed is when a majority last confirmed a renewal.
	confirmed time.Duration
	// excusedUntil is the time before which no silent process is declared dead.
	excusedUntil time.Duration
}

// SetGrace makes the leader give silent processes time after an outage. confirmed is the latest
// time at which a majority is known to have granted a lease, 0 for none.
func (t *Table) SetGrace(d Detection, confirmed time.Duration) {
	t.outages = outages{times: d, confirmed: confirmed}
}

// confirm records that a majority has confirmed a renewal.
func (o *outages) confirm(now time.Duration) {
	gap, d := now-o.confirmed, o.times
	if o.confirmed = now; gap <= d.Lease {
		return
	}
	wait := d.Silence()
	if gap < d.Lease+d.Keep() { // afterwards only nodes that were frozen have clients to lose
		wait = max(wait, min(gap, maxComeback))
	}
	o.excusedUntil = max(o.excusedUntil, now+wait)
}

// postpone returns when a silent process is to be declared dead, if that would be at a time without outages.
func (o *outages) postpone(now, at time.Duration) time.Duration {
	switch {
	case o.times.Grace == 0:
		return at
	case now-o.confirmed > o.times.Lease:
		return max(at, now+o.times.Renew)
	}
	return max(at, o.excusedUntil)
}
