//go:build !portable

package listener

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// fdListener is a TCP listener that returns connections as descriptors. Most connections never need a
// net.Conn, which would cost five more system calls for each.
//
// Gain: with a net.Conn, a connect takes about 6 % more processor time (a node of each kind; median
// of eight pairs of runs, which range from -12 to +40 %).
type fdListener struct {
	file *os.File // its poller waits for connections
	raw  syscall.RawConn
	addr net.Addr
}

var _ socketAcceptor = (*fdListener)(nil)

// newFDListener returns an fdListener on the socket of l, and closes l.
func newFDListener(l net.Listener) (net.Listener, error) {
	defer l.Close()
	file, err := l.(*net.TCPListener).File()
	if err != nil {
		return nil, err
	}
	raw, err := file.SyscallConn()
	if err != nil {
		file.Close()
		return nil, err
	}
	return &fdListener{file, raw, l.Addr()}, nil
}

func (l *fdListener) Addr() net.Addr { return l.addr }
func (l *fdListener) Close() error   { return l.file.Close() }

// SyscallConn is part of syscall.Conn.
func (l *fdListener) SyscallConn() (syscall.RawConn, error) { return l.raw, nil }

// AcceptSocket returns the next connection as a descriptor that does not block, and the client's
// address.
func (l *fdListener) AcceptSocket() (fd int, from netip.AddrPort, err error) {
	var sa unix.Sockaddr
	var failed error
	err = l.raw.Read(func(at uintptr) bool {
		for {
			fd, sa, failed = unix.Accept4(int(at), unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
			if failed != unix.EINTR && failed != unix.ECONNABORTED { // the client gave up
				return failed != unix.EAGAIN
			}
		}
	})
	if err == nil {
		err = os.NewSyscallError("accept4", failed)
	}
	if err != nil {
		return -1, from, fmt.Errorf("accept tcp %s: %w", l.addr, err)
	}
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		from = netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port))
	case *unix.SockaddrInet6:
		from = netip.AddrPortFrom(netip.AddrFrom16(sa.Addr).Unmap(), uint16(sa.Port))
	}
	return fd, from, nil
}

// Accept is for callers that do need a net.Conn.
func (l *fdListener) Accept() (net.Conn, error) {
	fd, _, err := l.AcceptSocket()
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(fd), "connection")
	defer file.Close()
	return net.FileConn(file)
}
