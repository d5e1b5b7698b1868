//go:build !portable

package raftnet

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// setDeadAfter makes the kernel close a connection when sent bytes stay unacknowledged for
// deadAfter.
func setDeadAfter(_, _ string, c syscall.RawConn) error {
	var failed error
	err := c.Control(func(fd uintptr) {
		failed = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(deadAfter.Milliseconds()))
	})
	if err != nil {
		return err
	}
	return failed
}
