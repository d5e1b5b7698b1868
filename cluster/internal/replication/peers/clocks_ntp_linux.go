//go:build !portable

package peers

import (
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// unknownErrorUs is the kernel's NTP_PHASE_LIMIT. Its estimate of the wall clock's error has this value after a boot,
// after the clock was set by hand, and about nine hours after the last word from a time server.
const unknownErrorUs = 16_000_000

// isKernelSynchronised answers as timedatectl does. It ignores STA_UNSYNC, which chrony leaves set unless it has
// rtcsync. Reading needs no capability. If a sandbox refuses the call, the clock is not synchronised.
func isKernelSynchronised() bool {
	if !isAdjtimexSafe() {
		return false
	}
	var state unix.Timex // without modes, the call changes nothing
	_, err := unix.Adjtimex(&state)
	return err == nil && state.Maxerror < unknownErrorUs
}

var isAdjtimexSafe = sync.OnceValue(func() bool {
	mode, _ := unix.PrctlRetInt(unix.PR_GET_SECCOMP, 0, 0, 0, 0)
	return maySurviveAdjtimex(os.Getenv, mode == unix.SECCOMP_MODE_FILTER)
})

// maySurviveAdjtimex is false in a service of systemd that has a filter for system calls, unless its unit says otherwise.
// The usual set lacks adjtimex, and systemd kills the process by default. Containers only refuse a call.
func maySurviveAdjtimex(getenv func(string) string, hasFilter bool) bool {
	return !hasFilter || getenv("INVOCATION_ID") == "" || getenv("ADJTIMEX_IS_SAFE") != ""
}
