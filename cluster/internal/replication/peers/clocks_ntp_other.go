//go:build !linux || portable

package peers

// isKernelSynchronised is known only on Linux.
func isKernelSynchronised() bool { return false }
