package relay

import (
	"cmp"
	"time"
)

// shortest remembers the shortest round trip of the last one or two periods. A busy node answers most probes late, but
// not all, so this tells distance from load. Periods pass only with answers: a node that is away keeps its value.
type shortest struct {
	former, present time.Duration // the shortest of each period; former is 0 in the first
	began           time.Duration // when the present period did
	count           int           // of its round trips
}

func (s *shortest) add(now, took time.Duration) {
	took = max(took, time.Microsecond)
	if s.count >= minRoundTrips && now-s.began >= roundTripPeriod {
		s.former, s.count = s.present, 0
	}
	if s.count++; s.count == 1 {
		s.began, s.present = now, took
	}
	s.present = min(s.present, took)
}

// value is 0 until there are enough round trips.
func (s *shortest) value() time.Duration {
	switch {
	case s.former > 0:
		return min(s.former, s.present)
	case s.count >= minRoundTrips:
		return s.present
	}
	return 0
}

// RoundTrips returns the shortest recent round trip to each node that has answered often enough, on the way that its
// traffic takes.
func (r *Router) RoundTrips() map[string]time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	trips := make(map[string]time.Duration, len(r.peers))
	for node, p := range r.peers {
		if took := cmp.Or(p.relayedTrip.value(), p.directTrip.value()); took > 0 {
			trips[node] = took
		}
	}
	return trips
}
