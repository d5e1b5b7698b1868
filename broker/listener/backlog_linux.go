//go:build !portable

package listener

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// backlogOf returns the backlog of a TCP listener, nil if it has no socket.
func backlogOf(l net.Listener) *backlog {
	if raw := socketOf(l); raw != nil {
		return newBacklog(socketQueue{raw})
	}
	return nil
}

type socketQueue struct{ raw syscall.RawConn }

func (q socketQueue) measure() (queued, limit int) {
	_ = q.raw.Control(func(fd uintptr) { // fails if the listener is closed
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			queued, limit = int(info.Unacked), int(info.Sacked) // what they mean for a listening socket
		}
	})
	return queued, limit
}

// setLimit keeps the connections that wait already. If it fails, the old limit stays.
func (q socketQueue) setLimit(limit int) {
	_ = q.raw.Control(func(fd uintptr) { _ = unix.Listen(int(fd), limit) })
}

// hasGivenUp reports whether the client has closed the connection, whether or not its input is read.
func hasGivenUp(c net.Conn) (gone bool) {
	if raw := socketOf(c); raw != nil {
		_ = raw.Control(func(fd uintptr) { // fails if the connection is closed, which the next write tells
			n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
			gone = n > 0
		})
	}
	return gone
}

// socketOf returns the socket of a listener or connection, nil if it has none.
func socketOf(of any) syscall.RawConn {
	if s, ok := of.(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}
