//go:build !darwin

package system

// memoryWithoutProc returns the memory of a machine that has no /proc/meminfo, 0 if it is unknown.
func memoryWithoutProc() uint64 { return 0 }
