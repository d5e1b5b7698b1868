package flowcontrol

import "time"

// slowClientAfter is how long a client must itself cause its backlog before the backlog counts as old. A
// fast client also stalls for moments, and such short stalls must not add up.
const slowClientAfter = time.Second

// Backlog is what waits for a subscriber, in messages or in bytes.
type Backlog struct {
	// Waiting is how much has not been sent to the client yet. Room is how much may be added before messages are lost.
	Waiting, Room int
	// Burst is by how much Waiting may grow in the normal course, if there is room.
	Burst int
}

// Lag follows a subscriber's backlog. The zero value has not seen one. Not safe for concurrent use.
type Lag struct {
	// oldBacklog is the part of the backlog that publishers do not wait for: it dates from before the client connected,
	// or from a time when the client was slow.
	oldBacklog int
	// lastWaited is when the client last waited for the broker.
	lastWaited time.Duration
	began      bool
	starved    bool
}

// Begin records the backlog with which the client has connected.
func (l *Lag) Begin(waiting int, now time.Duration) {
	*l = Lag{oldBacklog: waiting, lastWaited: now, began: true}
}

// IsStarved reports whether publishers must wait for the subscriber now: its backlog grows although it could take
// more. waits says that the client waits for the broker at this moment.
func (l *Lag) IsStarved(b Backlog, waits bool, now time.Duration) bool {
	if !l.began {
		l.Begin(0, now)
	}
	if l.oldBacklog = min(l.oldBacklog, b.Waiting); waits {
		l.lastWaited = now
	} else if now-l.lastWaited >= slowClientAfter {
		l.oldBacklog = b.Waiting
	}
	threshold := min(b.Burst, b.Room/3)
	if l.starved { // hysteresis: publishers resume before the client is idle, but not after each message
		threshold /= 2
	}
	l.starved = waits && b.Waiting-l.oldBacklog > threshold
	return l.starved
}
