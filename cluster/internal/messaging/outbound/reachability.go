package outbound

import "time"

// reachability knows for how long a target has been out of reach. The publisher of a retained message waits
// for a target with QoS 0 subscriptions, but only for unreachableTime. After that, such messages are dropped
// at once. They must not arrive later, because new subscribers would take them for the topic's present
// retained message. The zero value is reachable. The lock of its stream guards it.
type reachability struct {
	lostAt time.Time // zero while the target is reachable
}

func (r *reachability) reached() { r.lostAt = time.Time{} }

func (r *reachability) failed() {
	if r.lostAt.IsZero() {
		r.lostAt = time.Now()
	}
}

// isUnreachable reports whether the target has been out of reach for unreachableTime.
func (r *reachability) isUnreachable() bool {
	return !r.lostAt.IsZero() && time.Since(r.lostAt) >= unreachableTime
}
