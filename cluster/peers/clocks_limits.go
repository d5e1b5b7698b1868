package peers

import (
	"time"
)

const (
	// wallTolerance is how much two wall clocks may differ and still agree. WallTimeout bounds
	// the question for the time.
	wallTolerance = 5 * time.Second

	WallTimeout = 2 * time.Second

	// stragglerWait is how long a node that is down keeps the others waiting, when they have told their time.
	stragglerWait = 250 * time.Millisecond
)
