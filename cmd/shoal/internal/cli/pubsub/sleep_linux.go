//go:build !portable

package pubsub

import (
	"time"

	"golang.org/x/sys/unix"
)

// sleep is time.Sleep, but wakes up on time: the Go runtime waits for whole milliseconds here.
// A signal may end it early.
func sleep(d time.Duration) {
	t := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&t, nil)
}
