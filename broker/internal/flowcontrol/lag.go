package flowcontrol

import "time"

// forgiveAfter is how long a client must be the reason for its backlog before that counts as old. A fast
// client also stalls for moments, and what it falls behind by then must not add up.
const forgiveAfter = time.Second

// Backlog is what waits for a subscriber, in messages or in bytes.
type Backlog struct {
	// Waiting is what the client has not been sent, Room what may be added before messages are lost.
	Waiting, Room int
	// Burst is by how much Waiting may grow in the normal course, if there is room.
	Burst int
}

// Lag follows a subscriber's backlog. The zero value has not seen one. Not safe for concurrent use.
type Lag struct {
	// old is the part of the backlog that publishers do not wait for: it is from before the client connected, or
	// from a time when the client was slow.
	old int
	// waited is when the client last waited for the broker.
	waited  time.Duration
	began   bool
	starved bool
}

// Begin says that the client has come with a backlog.
func (l *Lag) Begin(waiting int, now time.Duration) { *l = Lag{old: waiting, waited: now, began: true} }

// IsStarved reports whether publishers must wait for the subscriber now: its backlog grows although it could take
// more. waits says that the client waits for the broker at this moment.
func (l *Lag) IsStarved(b Backlog, waits bool, now time.Duration) bool {
	if !l.began {
		l.Begin(0, now)
	}
	if l.old = min(l.old, b.Waiting); waits {
		l.waited = now
	} else if now-l.waited >= forgiveAfter {
		l.old = b.Waiting
	}
	mark := min(b.Burst, b.Room/3)
	if l.starved { // so that publishers go on before the client has nothing to do, and not for single messages
		mark /= 2
	}
	l.starved = waits && b.Waiting-l.old > mark
	return l.starved
}
