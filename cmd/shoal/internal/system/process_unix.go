//go:build unix

package system

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// ChildAttr puts the child into its own process group, so that the terminal's Ctrl-C does not
// reach it.
func ChildAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// Resume lets a suspended process go on.
func Resume(p *os.Process) { _ = p.Signal(syscall.SIGCONT) }

func disableCoreFiles() {
	_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}) // lowering a limit cannot fail
}

// Monotonic returns the time in microseconds. systemd needs it to match the answer with its
// reload request.
func Monotonic() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		return 0
	}
	return t.Nano() / 1000
}
