package task

import (
	"time"

	"golang.org/x/sys/unix"
)

// readBootClock reads the clock that goes on while a Mac sleeps. Go's monotonic clock stops then,
// and a lease would outlast the sleep.
func readBootClock() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &t); err != nil {
		panic("read the boot-time clock: " + err.Error()) // every supported macOS has it
	}
	return time.Duration(t.Nano())
}
