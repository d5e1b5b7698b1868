package round

import "time"

// Regulars are the senders that have said lately that they will send again. Their requests are
// served in groups, and a group waits for all of them. Not safe for concurrent use.
//
// A sender that has missed a group is late. If it is the first of the next group, that waits only for
// other late ones: the rest have their answers, and do not come back before their next cycle. A sender
// that misses two groups is no regular any more.
type Regulars struct {
	// Patience is how long a group waits after its first request.
	Patience time.Duration

	by     map[string]regular
	opened time.Time // when the first request of the group came; zero if none has
	late   bool      // its sender was late
	closed time.Time // when the last group was served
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
		if now.Sub(r.closed) > memory {
			clear(r.by)
		}
		r.opened, r.late = now, r.by[from.Name].late
	}
	if !from.Again {
		delete(r.by, from.Name)
		return
	}
	if r.by == nil {
		r.by = make(map[string]regular)
	}
	r.by[from.Name] = regular{present: true}
}

// Wait returns how much longer the group should wait for a request; 0 if it should be served now.
func (r *Regulars) Wait(now time.Time) time.Duration {
	for _, x := range r.by {
		if r.misses(x) {
			return max(r.opened.Add(r.Patience).Sub(now), 0)
		}
	}
	return 0
}

func (r *Regulars) misses(x regular) bool { return !x.present && (x.late || !r.late) }

// Close ends the group, because it is being served.
func (r *Regulars) Close(now time.Time) {
	if r.opened.IsZero() {
		return
	}
	for name, x := range r.by {
		switch {
		case !r.misses(x):
			r.by[name] = regular{}
		case x.late:
			delete(r.by, name)
		default:
			r.by[name] = regular{late: true}
		}
	}
	r.opened, r.closed = time.Time{}, now
}
