package task

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// readBootClock makes a raw call: an ordinary one would wake the runtime's monitor thread, thousands of times a second.
func readBootClock() time.Duration {
	var t unix.Timespec
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0); errno != 0 {
		panic("read the boot-time clock: " + errno.Error()) // every supported kernel has it
	}
	return time.Duration(t.Nano())
}
