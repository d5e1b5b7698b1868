//go:build !portable

package sockets

import (
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// mostCopies bounds the second descriptors of a process, because strangers may connect too. A node needs
	// eight for each other node.
	mostCopies = 128
	// highest bounds their numbers: the kernel's table takes 8 bytes for each number below. Closing more
	// sockets than that takes about as long as raft's timeout.
	highest = 1 << 16
)

var copies atomic.Int32

// duplicate gives a socket a high descriptor, if it can. The socket stays open until release is called, which may
// happen more than once.
func duplicate(socket any) (release func()) {
	if copies.Add(1) <= mostCopies {
		if fd := high(socket); fd >= 0 {
			return sync.OnceFunc(func() { unix.Close(fd); copies.Add(-1) })
		}
	}
	copies.Add(-1)
	return func() {}
}

// high returns a new descriptor of a socket, or -1.
func high(socket any) int {
	var limit unix.Rlimit
	s, ok := socket.(syscall.Conn)
	if !ok || unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return -1
	}
	fd := -1
	if raw, err := s.SyscallConn(); err == nil {
		_ = raw.Control(func(own uintptr) { // if it fails, fd says so
			fd, _ = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, int(min(limit.Cur, highest))-mostCopies)
		})
	}
	return fd
}
