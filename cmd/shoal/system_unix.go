//go:build unix

package main

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// childAttr puts the child into its own process group, so that the terminal's Ctrl-C does not
// reach it.
func childAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// resume lets a suspended process go on.
func resume(p *os.Process) { _ = p.Signal(syscall.SIGCONT) }

func disableCoreFiles() {
	_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}) // lowering a limit cannot fail
}

// monotonic returns the time in microseconds. systemd needs it to match the answer with its
// reload request.
func monotonic() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		return 0
	}
	return t.Nano() / 1000
}
