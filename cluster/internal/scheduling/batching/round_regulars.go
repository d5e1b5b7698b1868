package batching

import "time"

// Regulars are the senders that have said lately that they will send again. Their requests are
// served in groups, and a group waits for all of them. Not safe for concurrent use.
//
// A sender that has missed a group is late. If a late sender opens the next group, the group waits
// only for other late senders: the rest have their answers, and do not come back before their next
// cycle. A sender that misses two groups is no longer a regular.
type Regulars struct {
	// Patience is how long a group waits after its first request.
	Patience time.Duration

	bySender   map[string]regular
	opened     time.Time // when the first request of the group came; zero if none has
	openerLate bool      // the sender of that request was late
	closed     time.Time // when the last group was served
}

type regular struct{ present, late bool }

// Sender is the sender of a request.
type Sender struct {
	Name  string
	Again bool // it expects to send another request soon
}

// Came adds a request to the group.
func (r *Regulars) Came(from Sender, now time.Time) {
	if r.opened.IsZero() {
		if now.Sub(r.closed) > crowdExpiry {
			clear(r.bySender)
		}
		r.opened, r.openerLate = now, r.bySender[from.Name].late
	}
	if !from.Again {
		delete(r.bySender, from.Name)
		return
	}
	if r.bySender == nil {
		r.bySender = make(map[string]regular)
	}
	r.bySender[from.Name] = regular{present: true}
}

// Wait returns how much longer the group should wait for a request; 0 if it should be served now.
func (r *Regulars) Wait(now time.Time) time.Duration {
	for _, x := range r.bySender {
		if r.isAwaited(x) {
			return max(r.opened.Add(r.Patience).Sub(now), 0)
		}
	}
	return 0
}

func (r *Regulars) isAwaited(x regular) bool { return !x.present && (x.late || !r.openerLate) }

// Close ends the group, because it is being served.
func (r *Regulars) Close(now time.Time) {
	if r.opened.IsZero() {
		return
	}
	for name, x := range r.bySender {
		switch {
		case !r.isAwaited(x):
			r.bySender[name] = regular{}
		case x.late:
			delete(r.bySender, name)
		default:
			r.bySender[name] = regular{late: true}
		}
	}
	r.opened, r.closed = time.Time{}, now
}
