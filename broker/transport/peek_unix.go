//go:build unix && (!linux || portable)

package transport

import "golang.org/x/sys/unix"

// hungUp reports whether the remote end of a socket has closed it and everything is read.
func hungUp(fd int) bool {
	n, err := peek(fd)
	return n <= 0 && err != unix.EAGAIN
}

// hasUnread reports whether a socket has unread bytes.
func hasUnread(fd int) bool {
	n, _ := peek(fd)
	return n > 0
}

// peek reads a byte and leaves it in the socket. It does not wait, because Go's sockets never block.
func peek(fd int) (n int, err error) {
	var b [1]byte
	for {
		if n, _, err = unix.Recvfrom(fd, b[:], unix.MSG_PEEK); err != unix.EINTR {
			return n, err
		}
	}
}
