package peers

import "golang.org/x/sys/unix"

// unknownErrorUs is the kernel's NTP_PHASE_LIMIT. Its estimate of the wall clock's error has this value after a boot,
// after the clock was set by hand, and about nine hours after the last word from a time server.
const unknownErrorUs = 16_000_000

// isKernelSynchronised answers as timedatectl does. It ignores STA_UNSYNC, which chrony leaves set unless it has
// rtcsync. Reading needs no capability. If a sandbox refuses the call, the clock is not synchronised.
func isKernelSynchronised() bool {
	var state unix.Timex // without modes, the call changes nothing
	_, err := unix.Adjtimex(&state)
	return err == nil && state.Maxerror < unknownErrorUs
}
