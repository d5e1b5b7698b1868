package task

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

func readBootClock() time.Duration {
	var t unix.Timespec
	// Like the calls of package quiet, this one does not wake the runtime's sysmon thread.
	_, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0)
	if errno != 0 {
		panic("read the boot-time clock: " + errno.Error()) // every supported kernel has it
	}
	return time.Duration(t.Nano())
}
