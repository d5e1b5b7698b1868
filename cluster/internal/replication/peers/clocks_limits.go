package peers

import (
	"time"
)

const (
	// WallTimeout limits a request for another node's time.
	WallTimeout = 2 * time.Second

	// bootDoubtTime is how long after a boot an unsynchronised clock deletes nothing. A site without NTP has no better clock.
	bootDoubtTime = time.Hour

	// stragglerWait is how long Ask waits for the remaining nodes after half of them have answered.
	stragglerWait = 250 * time.Millisecond
)
