//go:build !linux && !darwin

package task

import "time"

// readBootClock reads Go's monotonic clock. It is not fit for leases, but no node runs on this system.
func readBootClock() time.Duration { return time.Since(started) }
