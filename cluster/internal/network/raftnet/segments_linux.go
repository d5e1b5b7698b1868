//go:build !portable

package raftnet

import (
	"cmp"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// setSmallSegments is setDeadAfter, and limits the packets of both ends: the SYN tells the peer.
func setSmallSegments(network, address string, c syscall.RawConn) error {
	_ = c.Control(func(fd uintptr) { // a sandbox may refuse it, and probes work without it
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, smallSegmentBytes)
	})
	return setDeadAfter(network, address, c)
}

// inFullSegments returns c as a *fullSegments, if the kernel tells the size of its packets.
func inFullSegments(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	var bytes int
	_ = raw.Control(func(fd uintptr) { bytes, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
	if bytes <= 0 {
		return c
	}
	return &fullSegments{tcp, bytes}
}

// Write implements net.Conn. The kernel would pass a longer write on in one piece (GSO), and virtual links and
// bridges let such pieces pass whatever their MTU. MSG_EOR keeps it from joining the packets again.
func (c *fullSegments) Write(b []byte) (written int, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var failed error
	err = raw.Write(func(fd uintptr) (done bool) {
		for written < len(b) {
			n, err := unix.SendmsgN(int(fd), b[written:min(len(b), written+c.bytes)], nil, nil, unix.MSG_EOR|unix.MSG_NOSIGNAL)
			switch err {
			case nil:
				written += n
			case unix.EINTR:
			case unix.EAGAIN:
				return false
			default:
				failed = os.NewSyscallError("sendmsg", err)
				return true
			}
		}
		return true
	})
	return written, cmp.Or(err, failed)
}
