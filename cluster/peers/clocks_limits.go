package peers

import (
	"time"
)

const (
	// wallTolerance is how much two wall clocks may differ and still agree. WallTimeout limits a
	// request for another node's time.
	wallTolerance = 5 * time.Second

	WallTimeout = 2 * time.Second

	// stragglerWait is how long Ask waits for the remaining nodes after half of them have answered.
	stragglerWait = 250 * time.Millisecond
)
