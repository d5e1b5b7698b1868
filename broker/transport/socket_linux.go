//go:build !portable

package transport

import (
	"fmt"
	"io"
	"math/bits"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// socket is a connection as a plain descriptor. While it is idle it needs only its place in
// the epoll set: no goroutine, no buffer, no net.Conn.
//
// Gain: each of 10,000 idle connections takes 1.6 KB of resident memory, and 6.9 KB as a stream (a
// node of each kind, in turn; medians of three runs).
type socket struct {
	// ip and port are the client's address, in the form of netip.Addr.As16; zero for a Unix
	// socket.
	ip         [16]byte
	port       uint16
	registered bool // the socket is in the epoll set
	fd         int32
	epoll      int32 // the epoll set of its poller
	// armed has the events that the epoll set reports, guarded by the connection's lock.
	armed uint32
}

// poller watches the sockets that no goroutine reads.
type poller struct {
	fd int
	// file adds the epoll set itself to the runtime's poller, so that waiting for events does
	// not block a thread.
	file *os.File
	// hasWaiter: a goroutine waits for events, or will do so at once.
	hasWaiter  atomic.Bool
	goroutines *sync.WaitGroup // counts the calls of run
}

// owners has the connection of each descriptor that is a socket. Block i has the descriptors of i
// bits, so it is as large as all blocks before it, and lookups need no lock.
var owners [32]atomic.Pointer[[]atomic.Pointer[Conn]]

// ownerOf returns the place of a descriptor in owners.
func ownerOf(fd int32) *atomic.Pointer[Conn] {
	block := &owners[bits.Len32(uint32(fd))]
	first := int32(1) << bits.Len32(uint32(fd)) >> 1
	if block.Load() == nil {
		places := make([]atomic.Pointer[Conn], max(first, 1))
		block.CompareAndSwap(nil, &places)
	}
	return &(*block.Load())[fd-first]
}

// newPoller returns a poller that watches nothing until ensureWaiter. It adds its goroutines to the WaitGroup.
func newPoller(goroutines *sync.WaitGroup) (*poller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create epoll set: %w", err)
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("create epoll set: %w", err)
	}
	return &poller{fd: fd, file: os.NewFile(uintptr(fd), "epoll"), goroutines: goroutines}, nil
}

// Socket is a connection as a descriptor that does not block.
type Socket struct {
	FD int
	// From is the client's address. It is not valid for a Unix socket.
	From netip.AddrPort
}

// RemoteAddr returns the client's address.
func (s *Socket) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(s.From) }

// Close closes the connection. It may be called twice.
func (s *Socket) Close() error {
	fd := s.FD
	s.FD = -1
	return unix.Close(fd)
}

// socketOf turns a TCP or Unix connection into a Socket. It returns nil for others, such as those
// with TLS. It duplicates the descriptor of a net.Conn and closes nc, which removes nc from the
// runtime's poller.
func socketOf(nc Incoming) (*Socket, error) {
	var of syscall.Conn
	switch nc := nc.(type) {
	case *Socket:
		return nc, nil
	case *net.TCPConn:
		of = nc
	case *net.UnixConn:
		of = nc
	default:
		return nil, nil
	}
	raw, err := of.SyscallConn()
	if err != nil {
		return nil, fmt.Errorf("take over connection: %w", err)
	}
	fd := -1
	var dupErr error
	err = raw.Control(func(old uintptr) { fd, dupErr = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 0) })
	if err == nil {
		err = dupErr
	}
	if err != nil {
		return nil, fmt.Errorf("take over connection: %w", err)
	}
	s := &Socket{FD: fd}
	if from, ok := nc.RemoteAddr().(*net.TCPAddr); ok {
		s.From = from.AddrPort()
	}
	nc.Close()
	return s, nil
}

// adopt initializes s from the Socket of, and takes over its descriptor.
func (p *poller) adopt(s *socket, of *Socket) {
	*s = socket{fd: int32(of.FD), epoll: int32(p.fd)}
	if of.From.IsValid() {
		s.ip, s.port = of.From.Addr().As16(), of.From.Port()
	}
}

// ensureWaiter starts a goroutine that waits for events, if none does. A goroutine that handles events
// calls it when that may take long.
func (p *poller) ensureWaiter() {
	if !p.hasWaiter.Swap(true) {
		p.goroutines.Go(p.run)
	}
}

// run passes events to their connections until close is called, or another goroutine watches.
func (p *poller) run() {
	raw, err := p.file.SyscallConn()
	if err != nil {
		return
	}
	events, n := make([]unix.EpollEvent, epollEvents), 0
	arrived := func(uintptr) bool {
		n, err = epollEventsNow(p.fd, events)
		return n > 0 || err == unix.EINTR
	}
	for raw.Read(arrived) == nil {
		p.hasWaiter.Store(false)
		if n == len(events) { // more may wait, and another processor may be idle
			p.ensureWaiter()
		}
		for i := range events[:max(n, 0)] {
			dispatch(&events[i])
		}
		if p.hasWaiter.Swap(true) {
			return
		}
	}
}

func dispatch(e *unix.EpollEvent) {
	c := ownerOf(e.Fd).Load()
	if c == nil {
		return
	}
	// The next read or write finds the error or hang-up.
	const broken = unix.EPOLLERR | unix.EPOLLHUP
	c.ready(e.Events&(unix.EPOLLIN|unix.EPOLLRDHUP|broken) != 0, e.Events&(unix.EPOLLOUT|broken) != 0, e.Events&(unix.EPOLLRDHUP|broken) != 0)
}

// close ends run.
func (p *poller) close() { p.file.Close() }

func (s *socket) control(op int, events uint32) error {
	return unix.EpollCtl(int(s.epoll), op, int(s.fd), &unix.EpollEvent{Events: events, Fd: s.fd})
}

func (s *socket) wire() wire { return s }

func (*socket) isBlocking() bool { return false }

func (*socket) isReading() bool { return false }

func (*socket) hasBuffered() bool { return false }

func (*socket) unsentBytes() int { return 0 }

// arm is called with the connection locked. The first call adds the socket to the epoll set.
// If that fails because there is no memory, the connection ends at its deadline.
func (s *socket) arm(c *Conn, read, write, once bool) {
	var events uint32
	if read {
		events |= unix.EPOLLIN | unix.EPOLLRDHUP
	}
	if write {
		events |= unix.EPOLLOUT
	}
	if once || events == 0 { // epoll reports a hang-up whatever it waits for
		events |= unix.EPOLLONESHOT
	} else {
		events |= unix.EPOLLET
	}
	if events == s.armed || events == unix.EPOLLONESHOT && s.armed == 0 {
		return
	}
	op := unix.EPOLL_CTL_MOD
	if !s.registered {
		op, s.registered = unix.EPOLL_CTL_ADD, true
		ownerOf(s.fd).Store(c)
	}
	s.armed = events
	_ = s.control(op, events)
}

// reported is called with the connection locked.
func (s *socket) reported() {
	if s.armed&unix.EPOLLONESHOT != 0 {
		s.armed = 0
	}
}

// resetArm is called with the connection locked.
func (s *socket) resetArm() { s.armed = 0 }

func (s *socket) Read(p []byte) (int, error) {
	for {
		n, err := read(int(s.fd), p)
		switch {
		case err == unix.EINTR:
		case err == unix.EAGAIN:
			return 0, errNotReady
		case err != nil:
			return 0, os.NewSyscallError("read", err)
		case n == 0:
			return 0, io.EOF
		default:
			return n, nil
		}
	}
}

func (s *socket) Write(p []byte) (n int, err error) {
	for n < len(p) {
		m, err := write(int(s.fd), p[n:])
		switch {
		case err == unix.EINTR:
		case err == unix.EAGAIN:
			return n, errNotReady
		case err != nil:
			return n, os.NewSyscallError("write", err)
		default:
			n += m
		}
	}
	return n, nil
}

func (s *socket) hungUp() bool { return hungUp(int(s.fd)) }

// hungUp reports whether the remote end of a socket has closed it and everything is read.
func hungUp(fd int) bool {
	const gone = unix.POLLRDHUP | unix.POLLHUP | unix.POLLERR
	fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	if n, err := unix.Poll(fds, 0); err != nil || n == 0 || fds[0].Revents&gone == 0 {
		return false
	}
	return !hasUnread(fd)
}

func (s *socket) hasUnread() bool { return hasUnread(int(s.fd)) }

// hasUnread reports whether a socket has unread bytes.
func hasUnread(fd int) bool {
	n, err := unix.IoctlGetInt(fd, unix.TIOCINQ)
	return err == nil && n > 0
}

func (s *socket) withSocket(f func(fd int)) { f(int(s.fd)) }

func (s *socket) closeWrite() bool { return unix.Shutdown(int(s.fd), unix.SHUT_WR) == nil }

func (s *socket) interrupt() { unix.Shutdown(int(s.fd), unix.SHUT_RDWR) }

// Close also removes the socket from the epoll set, because nobody else has its descriptor. A late
// event finds no connection, or one that has the same descriptor by now and has nothing to read.
func (s *socket) Close() error {
	ownerOf(s.fd).Store(nil)
	return unix.Close(int(s.fd))
}

func (s *socket) RemoteAddr() net.Addr {
	if s.port == 0 {
		return s.path()
	}
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.AddrFrom16(s.ip).Unmap(), s.port))
}

// path returns the address of the listener, because clients of a Unix socket have no address.
func (s *socket) path() net.Addr {
	addr := &net.UnixAddr{Net: "unix"}
	if sa, err := unix.Getsockname(int(s.fd)); err == nil {
		if sa, ok := sa.(*unix.SockaddrUnix); ok {
			addr.Name = sa.Name
		}
	}
	return addr
}
