package system

import "golang.org/x/sys/unix"

// memoryWithoutProc returns the memory of a machine that has no /proc/meminfo, 0 if it is unknown.
func memoryWithoutProc() uint64 {
	bytes, _ := unix.SysctlUint64("hw.memsize")
	return bytes
}
