//go:build !portable

package main

import (
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// timerSlack is how late the kernel may wake a thread that sleeps. Go's runtime watches
	// system calls from a thread that sleeps for 20 µs at a time, and the kernel's default of
	// 50 µs hardly makes that less often. With a millisecond, a durable message costs a fifth less
	// at 300 messages a second, and nothing is slower: all timers of a node are longer.
	timerSlack = time.Millisecond
	// slackMark is set in the environment of a process that has already tried.
	slackMark = "_SHOAL_TIMER_SLACK"
)

// slacken gives all threads of this process timerSlack. Threads inherit it only from the thread
// that starts them, and some were started before main. So the process executes its program again,
// and slacken returns only in the new one, or if that is impossible.
func slacken() {
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(slack) >= timerSlack || os.Getenv(slackMark) != "" {
		return
	}
	program, err := os.Executable()
	if err != nil || unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0) != nil {
		return
	}
	_ = syscall.Exec(program, os.Args, slices.Concat(os.Environ(), []string{slackMark + "=1"}))
}
