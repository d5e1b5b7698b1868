//go:build unix

package system

import (
	"os"
	"os/signal"
	"slices"
	"syscall"

	"golang.org/x/term"
)

// IgnoreOutputSignals keeps a write from ending the process if nobody reads (SIGPIPE), and from
// suspending it in the background of a terminal (SIGTTOU).
func IgnoreOutputSignals() { signal.Ignore(syscall.SIGPIPE, syscall.SIGTTOU) }

// IgnoreReloadSignals ignores what logrotate and init scripts send to daemons, until a command
// asks for one of these signals. Unlike a handler, an ignored signal survives the exec in RaiseTimerSlack.
func IgnoreReloadSignals() { signal.Ignore(syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2) }

// StopWithTerminal calls stop on SIGHUP if the process runs in a terminal, and not under nohup:
// then the signal says that the user has left. Otherwise the process ignores SIGHUP.
func StopWithTerminal(stop func()) {
	inTerminal := slices.ContainsFunc([]int{syscall.Stdin, syscall.Stdout, syscall.Stderr}, term.IsTerminal)
	if !inTerminal || signal.Ignored(syscall.SIGHUP) {
		signal.Ignore(syscall.SIGHUP)
		return
	}
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	go func() {
		<-hangup
		stop()
	}()
}
