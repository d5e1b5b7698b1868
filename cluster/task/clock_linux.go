package task

import (
	"time"

	"golang.org/x/sys/unix"
)

func readBootClock() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic("read the boot-time clock: " + err.Error()) // every supported kernel has it
	}
	return time.Duration(t.Nano())
}
