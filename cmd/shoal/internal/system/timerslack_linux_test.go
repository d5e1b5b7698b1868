//go:build !portable

package system

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/cmd/internal/envtest"
)

// showSlack is the first argument of a process that prints the timer slack of a new thread.
const showSlack = "show-slack"

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == showSlack {
		os.Exit(beSlack())
	}
	envtest.Clear()
	m.Run()
}

func beSlack() int {
	RaiseTimerSlack()
	shown := make(chan error)
	runtime.LockOSThread() // so that the goroutine gets another thread
	go func() {
		slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
		fmt.Print(os.Args[2:], " ", time.Duration(slack))
		shown <- err
	}()
	if err := <-shown; err != nil {
		return 1
	}
	return 0
}

// TestSlacken: the process executes itself once, with the same arguments, and has the slack then.
func TestSlacken(t *testing.T) {
	t.Parallel()
	out, err := exec.Command(os.Args[0], showSlack, "a b", "c").CombinedOutput()
	if want := fmt.Sprint([]string{"a b", "c"}, " ", TimerSlack); err != nil || string(out) != want {
		t.Errorf("got %q, %v; want %q", out, err, want)
	}
}
