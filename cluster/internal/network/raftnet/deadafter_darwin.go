package raftnet

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// setDeadAfter makes the kernel close a connection when it has sent bytes again for deadAfter.
func setDeadAfter(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		// Apple does not document the option. Without it, a dead peer is only noticed later.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RXT_CONNDROPTIME, int(deadAfter/time.Second))
	})
}
