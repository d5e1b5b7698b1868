//go:build !portable

package system

import (
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// TimerSlack is how late the kernel may wake a thread that sleeps. Go's monitor thread (sysmon)
	// sleeps for 20 µs at a time, so with the kernel's default of 50 µs it wakes very often. With a
	// millisecond, a durable message costs a fifth less at 300 messages a second. Nothing gets
	// slower, because all timers of a node are longer.
	TimerSlack = time.Millisecond
	// timerSlackEnv is set in the environment when the process executes itself again, so that it does so only once.
	timerSlackEnv = "_SHOAL_TIMER_SLACK"
)

// RaiseTimerSlack gives all threads of this process TimerSlack. Threads inherit it only from the thread
// that starts them, and some were started before main. So the process executes its program again,
// and this function returns only in the new one, or if that is impossible.
func RaiseTimerSlack() {
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(slack) >= TimerSlack || os.Getenv(timerSlackEnv) != "" {
		return
	}
	program, err := os.Executable()
	if err != nil || unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(TimerSlack), 0, 0, 0) != nil {
		return
	}
	_ = syscall.Exec(program, os.Args, slices.Concat(os.Environ(), []string{timerSlackEnv + "=1"}))
}
