//go:build !portable

package transport

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// The functions of package unix tell the runtime of each system call, because it may block. In a
// process that is idle most of the time this wakes another thread, which costs more than the call
// itself. The calls here never block, so they need not be announced. While one runs, the runtime
// cannot stop its thread, so it must be brief.
//
// Gain: with package unix, a message of QoS 1 takes 36 % more processor time at 300 messages a
// second, and one of 4 KiB 13 % more at 2,000 (two nodes side by side; medians of five runs).

// maxRawSyscallBytes is how many bytes one of these raw system calls may copy.
const maxRawSyscallBytes = ChunkBytes

// read is unix.Read for a descriptor that does not block.
func read(fd int, p []byte) (n int, err error) { return transfer(unix.SYS_READ, fd, p, unix.Read) }

// write is unix.Write for a descriptor that does not block.
func write(fd int, p []byte) (n int, err error) { return transfer(unix.SYS_WRITE, fd, p, unix.Write) }

func transfer(call uintptr, fd int, p []byte, long func(int, []byte) (int, error)) (int, error) {
	if len(p) > maxRawSyscallBytes {
		return long(fd, p)
	}
	n, _, errno := unix.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// epollEventsNow is unix.EpollWait without a wait.
func epollEventsNow(fd int, events []unix.EpollEvent) (n int, err error) {
	got, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(events))), uintptr(len(events)), 0, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(got), nil
}
